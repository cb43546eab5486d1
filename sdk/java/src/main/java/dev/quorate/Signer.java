package dev.quorate;

import java.io.IOException;
import java.nio.file.Path;
import org.bouncycastle.crypto.params.AsymmetricKeyParameter;
import org.bouncycastle.crypto.params.Ed25519PrivateKeyParameters;
import org.bouncycastle.crypto.signers.Ed25519Signer;
import org.bouncycastle.crypto.util.PrivateKeyFactory;

/** Signs with the trustee's vote key, for example in an HSM. */
@FunctionalInterface
public interface Signer {
  /** Returns the Ed25519 signature, followed by the ML-DSA-87 signature for a hybrid key. */
  byte[] sign(byte[] message);

  /** Reads an Ed25519 key file from {@code quorate keygen}. */
  static Signer fromKeyFile(Path file) {
    AsymmetricKeyParameter key;
    try {
      key = PrivateKeyFactory.createKey(TextFiles.privateKey(file));
    } catch (IOException | IllegalArgumentException e) {
      throw new ConfigException(file, e);
    }
    if (!(key instanceof Ed25519PrivateKeyParameters)) {
      throw new ConfigException(file + " is not an Ed25519 key");
    }
    return message -> {
      var signer = new Ed25519Signer();
      signer.init(true, key);
      signer.update(message, 0, message.length);
      return signer.generateSignature();
    };
  }
}
