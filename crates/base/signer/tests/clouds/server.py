"""Imitates Azure Key Vault, Entra ID, STS, and the Ed25519 keys of AWS KMS, which moto lacks.

It prints its loopback URL and serves until standard input ends. It refuses the AWS access keys and
Azure tokens that the file `refused` lists, and STS fails while that file lists `sts`. The file
`tokens` counts Azure's tokens. AWS's request signatures are not verified, because moto does that.
"""

import base64
import itertools
import logging
import sys
import threading
from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from flask import Flask, request
from flask.typing import ResponseReturnValue as Answer
from werkzeug.serving import make_server

VOTE_KEY = ed25519.Ed25519PrivateKey.generate()
VAULT = {
    # The x of this key begins with a zero byte.
    "chain": ("P-256K", ec.derive_private_key(153, ec.SECP256K1())),
    "gas": ("P-256K", ec.generate_private_key(ec.SECP256K1())),
    "p256": ("P-256", ec.generate_private_key(ec.SECP256R1())),
}
SECRET = "S3CRET+&=~"
ASSERTION = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"

app = Flask(__name__)
serials = itertools.count(1)


def is_refused(name: str) -> bool:
    return Path("refused").exists() and name in Path("refused").read_text().split()


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def sts() -> Answer:
    error = "<ErrorResponse><Error><Code>{}</Code><Message>No.</Message></Error></ErrorResponse>"
    if is_refused("sts"):
        return error.format("ServiceUnavailable"), 503
    if request.form["WebIdentityToken"] != SECRET:
        return error.format("AccessDenied"), 403
    return (
        "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>"
        "<AccessKeyId>role</AccessKeyId><SecretAccessKey>S3CRET</SecretAccessKey>"
        "<SessionToken>S3CRET</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration>"
        "</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
    )


@app.post("/")
def aws() -> Answer:
    if request.form.get("Action") == "AssumeRoleWithWebIdentity":
        return sts()
    if is_refused(request.headers["Authorization"].split("Credential=")[1].split("/")[0]):
        return {"__type": "UnrecognizedClientException", "message": "The key is unknown."}, 400
    if request.headers["X-Amz-Target"] == "TrentService.GetPublicKey":
        der = VOTE_KEY.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        return {"PublicKey": base64.b64encode(der).decode(), "KeySpec": "ECC_NIST_EDWARDS25519"}
    body = request.get_json(force=True)
    message = base64.b64decode(body["Message"], validate=True)
    if (body["SigningAlgorithm"], body["MessageType"]) != ("ED25519_SHA_512", "RAW") or len(message) > 4096:
        return {"__type": "ValidationException", "message": "The request is not valid."}, 400
    return {"Signature": base64.b64encode(VOTE_KEY.sign(message)).decode()}


@app.get("/tenant/v2.0/.well-known/openid-configuration")
def discovery() -> Answer:
    base = f"{request.host_url}tenant"
    return {
        "issuer": f"{base}/v2.0",
        "authorization_endpoint": f"{base}/oauth2/v2.0/authorize",
        "token_endpoint": f"{base}/oauth2/v2.0/token",
    }


@app.post("/tenant/oauth2/v2.0/token")
def token() -> Answer:
    form = request.form
    proof = "client_assertion" if form.get("client_assertion_type") == ASSERTION else "client_secret"
    given = [form[name] for name in ("grant_type", "scope", "client_id", proof)]
    if given != ["client_credentials", "https://vault.azure.net/.default", "node", SECRET]:
        return {"error": "invalid_client", "error_description": f"AADSTS7000215: {given}"}, 401
    serial = next(serials)
    Path("tokens").write_text(str(serial))
    lifetime = 60 if Path("short-lived").exists() else 3599
    return {"token_type": "Bearer", "access_token": f"token{serial}", "expires_in": lifetime}


def vault_error(code: str) -> dict[str, dict[str, str]]:
    return {"error": {"code": code, "message": "The vault refuses."}}


@app.get("/keys/<name>/<version>")
@app.post("/keys/<name>/<version>/sign")
def vault(name: str, version: str) -> Answer:
    bearer = request.headers.get("Authorization", "")
    if not bearer.startswith("Bearer token") or is_refused(bearer.split()[1]):
        challenge = f'Bearer authorization="{request.host_url}tenant", resource="https://vault.azure.net"'
        return vault_error("Unauthorized"), 401, {"WWW-Authenticate": challenge}
    if name not in VAULT or request.args["api-version"] != "7.4":
        return vault_error("KeyNotFound"), 404
    (curve, key), kid = VAULT[name], f"{request.host_url}keys/{name}/{version}"
    if request.method == "GET":
        point = key.public_key().public_numbers()
        x, y = (base64url(it.to_bytes(32, "big").lstrip(b"\0")) for it in (point.x, point.y))
        jwk = {"kid": kid, "kty": "EC-HSM", "crv": curve, "x": x, "y": y, "key_ops": ["sign", "verify"]}
        return {"key": jwk, "attributes": {"enabled": True}}
    body = request.get_json()
    digest = base64.urlsafe_b64decode(body["value"] + "=")
    if (body["alg"], curve, body["value"]) != ("ES256K", "P-256K", base64url(digest)):
        return vault_error("BadParameter"), 400
    r, s = utils.decode_dss_signature(key.sign(digest, ec.ECDSA(utils.Prehashed(hashes.SHA256()))))
    return {"kid": kid, "value": base64url(r.to_bytes(32, "big") + s.to_bytes(32, "big"))}


def serve(tls: tuple[str, str] | None = None) -> str:
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    server = make_server("127.0.0.1", 0, app, threaded=True, ssl_context=tls)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"{'https' if tls else 'http'}://127.0.0.1:{server.port}"


if __name__ == "__main__":
    print(serve(), flush=True)
    sys.stdin.read()
