"""Prepares the gRPC channels that both clients use."""

import re

import grpc
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from quorate._config import Config, StrPath, read_text
from quorate._errors import ConfigError

# The CA's certificate, the key and the client's certificate, in the order that gRPC takes them.
Tls = tuple[bytes, bytes, bytes]

OPTIONS = (
    ("grpc.max_receive_message_length", 64 << 20),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    # Pings reveal a connection that has broken silently, on which a watch would wait forever.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
    # This stops a replaced channel from reconnecting with a revoked certificate.
    ("grpc.client_idle_timeout_ms", 60_000),
)


def endpoints(config: Config) -> list[str]:
    found = [endpoint.strip() for endpoint in config.endpoint.split(",")]
    for endpoint in found:
        if not re.fullmatch(r"[^\s/]+:[0-9]{1,5}", endpoint):
            raise ConfigError(f"the endpoint {endpoint!r} is not valid: write it as host:port")
    return found


def credentials(config: Config, tls: Tls) -> grpc.ChannelCredentials:
    """Adds the cluster id as call credentials, which work for every kind of call and channel."""
    secure = grpc.ssl_channel_credentials(*tls)
    if config.cluster_id is None:
        return secure
    metadata = (("quorate-cluster-id", config.cluster_id.strip()),)

    class NameCluster(grpc.AuthMetadataPlugin):
        def __call__(self, context: object, callback: grpc.AuthMetadataPluginCallback) -> None:
            callback(metadata, None)

    return grpc.composite_channel_credentials(secure, grpc.metadata_call_credentials(NameCluster()))


def read_tls(config: Config) -> Tls:
    """Checks the files first, because gRPC would report a bad one as an unreachable node."""
    cacert, cert = _certificates(config.cacert), _certificates(config.cert)
    key = read_text(config.key).encode()
    try:
        public = load_pem_private_key(key, password=None).public_key()
    except (TypeError, ValueError) as error:
        raise ConfigError(f"{config.key} has no unencrypted private key in PEM format") from error
    if public != x509.load_pem_x509_certificate(cert).public_key():
        raise ConfigError(f"{config.key} is not the key of {config.cert}")
    return cacert, key, cert


def _certificates(path: StrPath) -> bytes:
    pem = read_text(path).encode()
    try:
        x509.load_pem_x509_certificates(pem)
    except ValueError as error:
        raise ConfigError(f"{path} has no certificate in PEM format") from error
    return pem
