package dev.quorate.proof;

import static dev.quorate.proof.Checks.decode;
import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.within;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.v1.Choice;
import dev.quorate.v1.PayloadEncoding;
import dev.quorate.v1.SolanaPayment;
import java.math.BigInteger;
import java.util.List;
import org.bouncycastle.crypto.digests.Blake3Digest;
import org.jspecify.annotations.Nullable;

/** Derives the multisig account on Solana, and reads the payments from it. */
public final class Solana extends Multisig {
  private static final ByteString CREATOR =
      ByteString.fromHex("fe4499a7c23fbdd362793575040d486365f2b7d755915573c184a83e09d4528c");
  private static final ByteString TOKEN_PROGRAM =
      ByteString.fromHex("06ddf6e1d765a193d9cbe146ceeb79ac1cb485ed5f5b37913a8cf5857eff00a9");
  private static final String WRAPPED_SOL = "So11111111111111111111111111111111111111112";

  /** What a value pays. The texts are in Base58. */
  public static final class Transfer {
    private final SolanaPayment payment;

    private Transfer(Choice value) {
      payment = decode(SolanaPayment.parser(), value.getData());
      require(Addresses.isBase58Key(getNetwork()), "the network is not a genesis hash");
      require(payment.getPayee().size() == 32, "the payee must have 32 bytes");
      int size = payment.getMint().size();
      require(size == 0 || (size == 32 && !getMint().equals(WRAPPED_SOL)), "the mint is not valid");
      require(payment.getAmount() != 0, "the amount is zero");
    }

    /** Returns the network's genesis hash. */
    public String getNetwork() {
      return payment.getChainId();
    }

    public String getPayee() {
      return Addresses.base58(payment.getPayee());
    }

    /** Returns the amount in lamports or in the token's smallest unit. It can exceed a long. */
    public BigInteger getAmount() {
      return new BigInteger(Long.toUnsignedString(payment.getAmount()));
    }

    /** Returns the token's mint, which is empty for SOL. */
    public String getMint() {
      return Addresses.base58(payment.getMint());
    }
  }

  /**
   * Reads a value such as that of a {@link Fact.Decision}. Throws an {@link
   * IllegalArgumentException} unless the value can be paid.
   */
  public static Transfer readTransfer(Choice value) {
    try {
      return new Transfer(value);
    } catch (Checks.Invalid e) {
      throw new IllegalArgumentException(
          "the value is not a payment on Solana: " + e.getMessage(), e);
    }
  }

  Solana(Rules rules, @Nullable Rules previous) {
    super(rules, previous, PayloadEncoding.PAYLOAD_ENCODING_SOLANA_PAYMENT, 11);
  }

  @Override
  String derive() {
    require(Addresses.isBase58Key(chain.getChainId()), "chain_id is not a genesis hash");
    List<String> assets = chain.getHandoverAssetsList();
    within("the number of assets", assets.size(), 0, 13);
    require(assets.isEmpty() || assets.contains("SOL"), "a handover must move SOL");
    for (String it : assets) {
      require(
          it.equals("SOL") || (Addresses.isBase58Key(it) && !it.equals(WRAPPED_SOL)),
          "a mint is not valid");
    }
    String names =
        String.join(
            "\0", chain.getChainId(), rules.document.getClusterName(), chain.getStart(), "");
    ByteString all =
        ByteString.copyFromUtf8(names)
            .concat(octet(rules.document.getThreshold()))
            .concat(ByteString.copyFrom(rules.chainKeys));
    byte[] hash = Signatures.hash(new Blake3Digest(), Ids.tagged("solana.account", all));
    ByteString seed = ByteString.copyFromUtf8(Ids.hex(ByteString.copyFrom(hash, 0, 16)));
    return Addresses.base58(sha256(CREATOR.concat(seed).concat(TOKEN_PROGRAM)));
  }

  @Override
  void checkValue(Choice value) {
    String network = new Transfer(value).getNetwork();
    require(network.equals(chain.getChainId()), "the payment is for another network");
  }
}
