package dev.quorate;

import io.grpc.ChannelCredentials;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.TlsChannelCredentials;
import io.grpc.stub.MetadataUtils;
import java.io.IOException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** Opens channels with mutual TLS, on whichever gRPC transport is on the class path. */
final class Channels {
  private final Config config;
  private String certificates = "";

  Channels(Config config) {
    this.config = config;
  }

  /** Returns new channels if the TLS files have changed and are usable, and otherwise none. */
  List<ManagedChannel> reopen() {
    try {
      return readCertificates().equals(certificates) ? Collections.emptyList() : open();
    } catch (ConfigException e) {
      return Collections.emptyList();
    }
  }

  List<ManagedChannel> open() {
    String[] endpoints = config.getEndpoint().trim().split("\\s*,\\s*", -1);
    for (String endpoint : endpoints) {
      if (!endpoint.matches("[^\\s/]+:\\d{1,5}")) {
        throw new ConfigException("write the endpoint \"" + endpoint + "\" as host:port");
      }
    }
    final String read = readCertificates();
    ChannelCredentials credentials = credentials(config);
    Metadata headers = new Metadata();
    if (config.getClusterId() != null) {
      headers.put(
          Metadata.Key.of("quorate-cluster-id", Metadata.ASCII_STRING_MARSHALLER),
          config.getClusterId());
    }
    List<ManagedChannel> channels = new ArrayList<>();
    for (String endpoint : endpoints) {
      // Pings reveal a connection that has broken silently, on which a watch would wait forever.
      channels.add(
          Grpc.newChannelBuilder(endpoint, credentials)
              .intercept(MetadataUtils.newAttachHeadersInterceptor(headers))
              .keepAliveTime(10, TimeUnit.SECONDS)
              .maxInboundMessageSize(64 << 20)
              .build());
    }
    certificates = read;
    return channels;
  }

  private String readCertificates() {
    return TextFiles.read(config.getCacert()) + TextFiles.read(config.getCert());
  }

  /** Checks the files first, because a bad one would look like an unreachable node. */
  private static ChannelCredentials credentials(Config config) {
    certifiedKey(config.getCacert());
    try {
      if (!isPair(certifiedKey(config.getCert()), TextFiles.privateKey(config.getKey()))) {
        throw new ConfigException(config.getKey() + " is not the key of " + config.getCert());
      }
      return TlsChannelCredentials.newBuilder()
          .trustManager(TextFiles.open(config.getCacert()))
          .keyManager(TextFiles.open(config.getCert()), TextFiles.open(config.getKey()))
          .build();
    } catch (IOException | GeneralSecurityException e) {
      throw new ConfigException(config.getKey(), e);
    }
  }

  private static PublicKey certifiedKey(Path file) {
    try {
      return CertificateFactory.getInstance("X.509")
          .generateCertificate(TextFiles.open(file))
          .getPublicKey();
    } catch (GeneralSecurityException e) {
      throw new ConfigException(file, e);
    }
  }

  private static boolean isPair(PublicKey key, byte[] pkcs8) throws GeneralSecurityException {
    String kind = key.getAlgorithm();
    Signature probe =
        Signature.getInstance(
            kind.replace("EC", "SHA256withECDSA").replace("RSA", "SHA256withRSA"));
    probe.initSign(KeyFactory.getInstance(kind).generatePrivate(new PKCS8EncodedKeySpec(pkcs8)));
    probe.update((byte) 0);
    byte[] signature = probe.sign();
    probe.initVerify(key);
    probe.update((byte) 0);
    return probe.verify(signature);
  }
}
