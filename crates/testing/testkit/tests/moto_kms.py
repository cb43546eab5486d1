"""Serves AWS KMS with moto on the loopback address, until standard input ends.

It creates a user and some keys, and prints them as one line of JSON. moto verifies each request's
signature, and the user has only the two permissions that docs/operate/keys.md asks for.
"""

import json
import logging
import sys
import threading

import flask
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils
from moto.core import DEFAULT_ACCOUNT_ID
from moto.iam.models import iam_backends
from moto.kms.models import kms_backends
from moto.kms.utils import ECDSAPrivateKey
from moto.moto_server.werkzeug_app import create_backend_app
from werkzeug.serving import make_server

sign_raw = ECDSAPrivateKey.sign


def sign(self, message, algorithm):
    """moto ignores MessageType and hashes a digest again. AWS signs a digest as it is."""
    if json.loads(flask.request.data).get("MessageType") != "DIGEST":
        return sign_raw(self, message, algorithm)
    assert algorithm in self.valid_signing_algorithms
    return self.private_key.sign(message, ec.ECDSA(utils.Prehashed(hashes.SHA256())))


ECDSAPrivateKey.sign = sign

iam, kms = iam_backends[DEFAULT_ACCOUNT_ID]["aws"], kms_backends[DEFAULT_ACCOUNT_ID]["eu-west-1"]
iam.create_user("eu-west-1", "node")
allowed = {"Effect": "Allow", "Action": ["kms:Sign", "kms:GetPublicKey"], "Resource": "*"}
iam.put_user_policy("node", "sign", json.dumps({"Version": "2012-10-17", "Statement": [allowed]}))
access = iam.create_access_key("node")
specs = {"chain": "ECC_SECG_P256K1", "gas": "ECC_SECG_P256K1", "p256": "ECC_NIST_P256"}
keys = {name: kms.create_key(None, "SIGN_VERIFY", spec, name, None).arn for name, spec in specs.items()}
logging.getLogger("werkzeug").setLevel(logging.ERROR)
server = make_server("127.0.0.1", 0, create_backend_app("kms"), threaded=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
told = {"port": server.port, "id": access.access_key_id, "secret": access.secret_access_key, "keys": keys}
print(json.dumps(told), flush=True)
sys.stdin.read()
