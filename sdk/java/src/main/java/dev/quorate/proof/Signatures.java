package dev.quorate.proof;

import static org.bouncycastle.util.Arrays.concatenate;

import cafe.cryptography.curve25519.CompressedEdwardsY;
import cafe.cryptography.curve25519.EdwardsPoint;
import cafe.cryptography.curve25519.InvalidEncodingException;
import cafe.cryptography.curve25519.Scalar;
import com.google.protobuf.ByteString;
import dev.quorate.v1.SignatureScheme;
import java.math.BigInteger;
import java.util.Arrays;
import org.bouncycastle.asn1.x9.X9ECParameters;
import org.bouncycastle.crypto.Digest;
import org.bouncycastle.crypto.digests.KeccakDigest;
import org.bouncycastle.crypto.digests.SHA512Digest;
import org.bouncycastle.crypto.ec.CustomNamedCurves;
import org.bouncycastle.crypto.params.MLDSAParameters;
import org.bouncycastle.crypto.params.MLDSAPublicKeyParameters;
import org.bouncycastle.crypto.signers.MLDSASigner;
import org.bouncycastle.math.ec.ECAlgorithms;
import org.bouncycastle.math.ec.ECPoint;
import org.bouncycastle.math.ec.rfc8032.Ed25519;
import org.jspecify.annotations.Nullable;

/** Verifies Ed25519 by ZIP-215, its hybrid with ML-DSA-87, and Ethereum's ECDSA. */
final class Signatures {
  private static final X9ECParameters SECP256K1 = CustomNamedCurves.getByName("secp256k1");

  private Signatures() {}

  /** Requires the Ed25519 part to be the canonical encoding of a point of prime order. */
  static boolean isSoundKey(SignatureScheme scheme, ByteString key) {
    boolean isPlain = scheme == SignatureScheme.SIGNATURE_SCHEME_ED25519 && key.size() == 32;
    boolean isHybrid =
        scheme == SignatureScheme.SIGNATURE_SCHEME_ED25519_ML_DSA_87 && key.size() == 32 + 2592;
    return (isPlain || isHybrid) && Ed25519.validatePublicKeyFull(key.toByteArray(), 0);
  }

  /** The key must be sound, so its length tells whether it is a hybrid. */
  static boolean verifies(ByteString key, byte[] message, ByteString signature) {
    boolean isHybrid = key.size() > 32;
    return signature.size() == (isHybrid ? 64 + 4627 : 64)
        && zip215(key.substring(0, 32).toByteArray(), message, signature)
        && (!isHybrid || mlDsa(key.substring(32), message, signature.substring(64)));
  }

  /** Returns a plain Ed25519 key if it is sound and has signed. */
  static @Nullable ByteString ed25519Key(ByteString key, byte[] message, ByteString signature) {
    boolean isSound = isSoundKey(SignatureScheme.SIGNATURE_SCHEME_ED25519, key);
    return isSound && verifies(key, message, signature) ? key : null;
  }

  /**
   * Returns the compressed key of the address if it has signed. Accepts only r, s and v with a low
   * s, and recovers the key by SEC 1, section 4.1.6.
   */
  static @Nullable ByteString approvingKey(
      ByteString address, byte[] message, ByteString signature) {
    if (signature.size() != 65) {
      return null;
    }
    byte[] x = signature.substring(0, 32).toByteArray();
    BigInteger n = SECP256K1.getN();
    BigInteger r = new BigInteger(1, x);
    BigInteger s = new BigInteger(1, signature.substring(32, 64).toByteArray());
    int v = signature.byteAt(64);
    boolean isInRange =
        r.signum() > 0 && r.compareTo(n) < 0 && s.signum() > 0 && s.compareTo(n.shiftRight(1)) <= 0;
    if (!isInRange || (v != 27 && v != 28)) {
      return null;
    }
    ECPoint point;
    try {
      point = SECP256K1.getCurve().decodePoint(concatenate(new byte[] {(byte) (v - 27 + 2)}, x));
    } catch (IllegalArgumentException notOnCurve) {
      return null;
    }
    BigInteger inverse = r.modInverse(n);
    BigInteger hash = new BigInteger(1, keccak(ByteString.copyFrom(message)).toByteArray());
    ECPoint key =
        ECAlgorithms.sumOfTwoMultiplies(
            SECP256K1.getG(),
            hash.negate().multiply(inverse).mod(n),
            point,
            s.multiply(inverse).mod(n));
    ByteString coordinates = ByteString.copyFrom(key.getEncoded(false)).substring(1);
    return !key.isInfinity() && keccak(coordinates).substring(12).equals(address)
        ? ByteString.copyFrom(key.getEncoded(true))
        : null;
  }

  static ByteString keccak(ByteString... parts) {
    return ByteString.copyFrom(
        hash(new KeccakDigest(256), ByteString.copyFrom(Arrays.asList(parts)).toByteArray()));
  }

  static byte[] hash(Digest digest, byte[] data) {
    byte[] result = new byte[digest.getDigestSize()];
    digest.update(data, 0, data.length);
    digest.doFinal(result, 0);
    return result;
  }

  /**
   * Checks [8](sB - kA - R) = 0. The verifiers of the JDK and Bouncy Castle refuse a non-canonical
   * R, which ZIP-215 and therefore the nodes accept.
   */
  private static boolean zip215(byte[] key, byte[] message, ByteString signature) {
    byte[] r = signature.substring(0, 32).toByteArray();
    Scalar k = Scalar.fromBytesModOrderWide(hash(new SHA512Digest(), concatenate(r, key, message)));
    try {
      Scalar s = Scalar.fromCanonicalBytes(signature.substring(32, 64).toByteArray());
      EdwardsPoint a = new CompressedEdwardsY(key).decompress();
      return EdwardsPoint.vartimeDoubleScalarMultiplyBasepoint(k, a.negate(), s)
          .subtract(new CompressedEdwardsY(r).decompress())
          .isSmallOrder();
    } catch (InvalidEncodingException | IllegalArgumentException e) {
      return false;
    }
  }

  private static boolean mlDsa(ByteString key, byte[] message, ByteString signature) {
    var verifier = new MLDSASigner();
    verifier.init(
        false, new MLDSAPublicKeyParameters(MLDSAParameters.ml_dsa_87, key.toByteArray()));
    verifier.update(message, 0, message.length);
    return verifier.verifySignature(signature.toByteArray());
  }
}
