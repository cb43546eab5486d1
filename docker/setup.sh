#!/usr/bin/env bash
# Creates the files that the five nodes of compose.yaml need: keys, certificates, the genesis
# rules, the ledger's key, and a configuration file for each node. Existing keys are kept.
#
#   setup.sh DIR        writes the files to DIR, which is /cluster in the containers
#
# These environment variables change the defaults. In a pattern, %d is the node's number,
# and %02d is that number with two digits. A port can be a sum, as in localhost:9000+%d.
#
#   NODES            the number of trustees                    [5]
#   THRESHOLD        the number of votes that decide           [4]
#   CHAIN            "none" for a cluster without a chain      [the embedded ledger]
#   PROTOCOL         "latest" for the newest protocol version  [compatible]
#   HOST_PATTERN     the address at which a node is reached    [node%d:9000]
#   LISTEN_PATTERN   the address on which a node listens       [0.0.0.0:9000]
#   HEALTH_PATTERN   the address for health and metrics        [0.0.0.0:8080]
#   DATA_PATTERN     a node's data directory                   [/var/lib/quorate/%d]
#   SHARED           the directory of the embedded stores      [/shared]
#   STORAGE          lines for the [storage] section           [coordinator = "embedded"]
set -euo pipefail

dir=$1
nodes=${NODES:-5}
threshold=${THRESHOLD:-4}
# The default is set here, because a here-document would remove its quotes.
storage=${STORAGE:-'coordinator = "embedded"'}
here=$(cd "$(dirname "$0")" && pwd)
generate=$here/generate-certs.sh
[ -x "$generate" ] || generate=$here/../certs/generate-certs.sh

# filled PATTERN NUMBER
filled() {
    local padded=${1//%02d/$(printf '%02d' "$2")}
    if [[ $padded =~ ^(.*:)([0-9]+)\+%d$ ]]; then
        padded=${BASH_REMATCH[1]}$((BASH_REMATCH[2] + $2))
    fi
    printf '%s' "${padded//%d/$2}"
}

QUORATE=${QUORATE:-quorate}
export QUORATE
"$generate" --dir "$dir" --nodes "$nodes" --threshold "$threshold" ${CHAIN:+--chain "$CHAIN"} \
    ${PROTOCOL:+--protocol "$PROTOCOL"}
cluster_id=$("$QUORATE" --json rules show "$dir/genesis.rules" |
    sed -n 's/.*"cluster_id": *"\([0-9a-f]\{64\}\)".*/\1/p' | head -n 1)
[ -n "$cluster_id" ] || {
    echo "setup: no cluster id in $dir/genesis.rules" >&2
    exit 1
}

# All nodes that submit to the ledger share this one key.
if [ ! -e "$dir/chain.key" ]; then
    (umask 077 && od -An -v -tx1 -N32 /dev/urandom | tr -d ' \n' >"$dir/chain.key.new")
    mv "$dir/chain.key.new" "$dir/chain.key"
fi

ledger_key=
[ "${CHAIN:-}" = none ] || ledger_key="key_path = \"$dir/chain.key\""

hosts=()
for number in $(seq 1 "$nodes"); do
    hosts[number]=$(filled "${HOST_PATTERN:-node%d:9000}" "$number")
done

for number in $(seq 1 "$nodes"); do
    id=node$number
    peers=
    for other in $(seq 1 "$nodes"); do
        [ "$other" = "$number" ] && continue
        peers="$peers${peers:+, }\"node$other@${hosts[other]}\""
    done
    cat >"$dir/$id.toml.new" <<END
[node]
node_id = "$id"
listen_addr = "$(filled "${LISTEN_PATTERN:-0.0.0.0:9000}" "$number")"
advertise_addr = "${hosts[number]}"
health_addr = "$(filled "${HEALTH_PATTERN:-0.0.0.0:8080}" "$number")"
data_dir = "$(filled "${DATA_PATTERN:-/var/lib/quorate/%d}" "$number")"

[keys]
vote_key_path = "$dir/$id-vote.key"
node_key_path = "$dir/$id-node.key"

[mtls]
ca_cert_path = "$dir/ca.crt"
clients_ca_path = "$dir/$id-clients-ca.crt"
node_cert_path = "$dir/$id.crt"
node_key_path = "$dir/$id.key"

[network]
bootstrap_peers = [$peers]

[storage]
$storage
embedded_dir = "${SHARED:-/shared}"

[consensus]
cluster_id = "$cluster_id"
rules_path = "$dir/genesis.rules"

[chain]
$ledger_key
END
    mv "$dir/$id.toml.new" "$dir/$id.toml"
done
echo "cluster id: $cluster_id"
