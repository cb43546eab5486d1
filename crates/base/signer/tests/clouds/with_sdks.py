"""Checks server.py with the SDKs of AWS and Azure. It needs tls.crt and tls.key in its directory."""

import os
import sys
import unittest
from pathlib import Path
from typing import Any

import boto3
import server
from azure.core.exceptions import ClientAuthenticationError, ResourceNotFoundError
from azure.identity import ClientSecretCredential, WorkloadIdentityCredential
from azure.keyvault.keys import KeyClient, KeyCurveName
from azure.keyvault.keys.crypto import CryptographyClient, SignatureAlgorithm
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives.serialization import load_der_public_key

raises = unittest.TestCase().assertRaisesRegex


def stay_on_loopback(event: str, args: tuple[Any, ...]) -> None:
    if event == "socket.getaddrinfo":
        assert args[0] == "127.0.0.1", args


def check_aws(url: str) -> None:
    session = boto3.Session("first", "S3CRET", region_name="eu-west-1")
    kms, sts = (session.client(name, endpoint_url=url) for name in ("kms", "sts"))
    public = kms.get_public_key(KeyId="alias/vote")
    shape = kms.meta.service_model.shape_for
    assert public["KeySpec"] in shape("KeySpec").enum
    assert "ED25519_SHA_512" in shape("SigningAlgorithmSpec").enum
    longest = b"x" * shape("PlaintextType").metadata["max"]
    how = {"KeyId": "alias/vote", "MessageType": "RAW", "SigningAlgorithm": "ED25519_SHA_512"}
    load_der_public_key(public["PublicKey"]).verify(kms.sign(Message=longest, **how)["Signature"], longest)
    with raises(ClientError, "ValidationException"):
        kms.sign(Message=longest + b"x", **how)
    role = {"RoleArn": "arn:aws:iam::111122223333:role/node", "RoleSessionName": "node"}
    assumed = sts.assume_role_with_web_identity(WebIdentityToken=server.SECRET, **role)
    assert assumed["Credentials"]["AccessKeyId"] == "role"
    with raises(ClientError, "AccessDenied"):
        sts.assume_role_with_web_identity(WebIdentityToken="wrong", **role)


def check_azure(url: str) -> None:
    Path("jwt").write_text(server.SECRET)
    who = {"tenant_id": "tenant", "client_id": "node", "authority": url, "disable_instance_discovery": True}
    for credential in (
        ClientSecretCredential(client_secret=server.SECRET, **who),
        WorkloadIdentityCredential(token_file_path="jwt", **who),
    ):
        vault = KeyClient(url, credential, api_version="7.4", verify_challenge_resource=False)
        key, digest, algorithm = vault.get_key("chain", "1"), b"\xfb" * 32, SignatureAlgorithm.es256_k
        assert key.key.crv == KeyCurveName.p_256_k and len(key.key.x) == 31
        signed = vault.get_cryptography_client("chain", key_version="1").sign(algorithm, digest)
        # The SDK verifies this itself, so it also checks the encodings of the key and the signature.
        assert CryptographyClient.from_jwk(key.key).verify(algorithm, digest, signed.signature).is_valid
        with raises(ResourceNotFoundError, "KeyNotFound"):
            vault.get_key("missing", "1")
    with raises(ClientAuthenticationError, "AADSTS7000215"):
        ClientSecretCredential(client_secret="wrong", **who).get_token("https://vault.azure.net/.default")


sys.addaudithook(stay_on_loopback)
os.environ["REQUESTS_CA_BUNDLE"] = "tls.crt"
check_aws(server.serve())
check_azure(server.serve(("tls.crt", "tls.key")))
