package dev.quorate;

import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import org.bouncycastle.util.io.pem.PemObject;
import org.bouncycastle.util.io.pem.PemReader;

/** Reads contexts, certificates and keys. */
final class TextFiles {
  private TextFiles() {}

  /** Reads UTF-8, or the UTF-16 that Windows PowerShell writes. */
  static String read(Path file) {
    try {
      byte[] data = Files.readAllBytes(file);
      boolean isWide = data.length > 0 && Byte.toUnsignedInt(data[0]) >= 0xfe;
      return new String(data, isWide ? UTF_16 : UTF_8).replaceFirst("^\\x{feff}", "");
    } catch (IOException e) {
      throw new ConfigException(file, e);
    }
  }

  static InputStream open(Path file) {
    return new ByteArrayInputStream(read(file).getBytes(UTF_8));
  }

  /** Returns the DER bytes of the one PKCS#8 key in a file. */
  static byte[] privateKey(Path file) {
    try (var reader = new PemReader(new StringReader(read(file)))) {
      PemObject block = reader.readPemObject();
      if (block == null || !block.getType().equals("PRIVATE KEY")) {
        throw new ConfigException(file + " has no unencrypted private key in PKCS#8 PEM");
      }
      PemObject next = reader.readPemObject();
      if (next != null && next.getType().equals(block.getType())) {
        throw new ConfigException(file + " is a hybrid key, which needs a Signer of your own");
      }
      return block.getContent();
    } catch (IOException | IllegalStateException e) {
      throw new ConfigException(file, e);
    }
  }
}
