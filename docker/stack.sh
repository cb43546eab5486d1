#!/usr/bin/env bash
# Creates the files of all services in compose.yaml: those of setup.sh, PostgreSQL's passwords, the
# contexts, and the gateway's TLS certificate, tokens and configuration. Existing secrets are kept.
#
#   stack.sh DIR
set -euo pipefail
dir=$1
umask 077

# secret NAME
secret() {
    [ -s "$dir/$1" ] || openssl rand -hex -out "$dir/$1" 24
}

secret postgres.password
for role in quorate_owner quorate_node; do
    secret $role.password
    echo "postgresql://$role:$(<"$dir/$role.password")@postgres:5432/quorate" >"$dir/$role.url"
done

# An existing cluster keeps its stores, because any others would lack its history.
if [ -e "$dir/node1.toml" ]; then
    storage=$(sed -n '/^\[storage\]/,/^\[/ { /^\[/d; /^embedded_dir/d; p; }' "$dir/node1.toml")
else
    storage="coordinator = \"etcd\"
etcd_endpoints = [\"http://etcd1:2379\", \"http://etcd2:2379\", \"http://etcd3:2379\"]
postgres_url_path = \"$dir/quorate_node.url\""
fi
PROTOCOL=latest STORAGE=${STORAGE:-$storage} "$(dirname "$0")/setup.sh" "$dir"
grep '^coordinator' "$dir/node1.toml" || true

if ! openssl x509 -in "$dir/gateway.crt" -checkend $((30 * 86400)) >/dev/null 2>&1; then
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=localhost \
        -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth \
        -addext subjectAltName=DNS:localhost,IP:127.0.0.1 -keyout "$dir/gateway.key" -out "$dir/gateway.crt"
fi
cat >"$dir/gateway.toml" <<END
listen_addr = "0.0.0.0:8443"
cert_path = "gateway.crt"
key_path = "gateway.key"
END
: >"$dir/contexts.toml"
for id in $(seq -f node%g "${NODES:-5}"); do
    secret "$id.token"
    echo "callers.$id = { token_path = \"$id.token\", context = \"$id\", operator = true }" >>"$dir/gateway.toml"
    cat >>"$dir/contexts.toml" <<END
[contexts.$id]
endpoint = "$id:9000"
cacert = "$dir/ca.crt"
cert = "$dir/$id-client.crt"
key = "$dir/$id-client.key"
operator_cert = "$dir/$id-operator.crt"
operator_key = "$dir/$id-operator.key"
END
done
