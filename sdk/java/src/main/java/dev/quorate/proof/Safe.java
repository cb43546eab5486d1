package dev.quorate.proof;

import static com.google.protobuf.ByteString.fromHex;
import static dev.quorate.proof.Checks.decode;
import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.within;
import static dev.quorate.proof.Signatures.keccak;
import static java.util.stream.Collectors.toList;

import com.esaulpaugh.headlong.abi.Address;
import com.google.protobuf.ByteString;
import dev.quorate.evm.Abi;
import dev.quorate.internal.Ids;
import dev.quorate.v1.ChainTarget;
import dev.quorate.v1.Choice;
import dev.quorate.v1.EvmCall;
import dev.quorate.v1.PayloadEncoding;
import dev.quorate.v1.Reservation;
import dev.quorate.v1.RulesDocument;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import org.jspecify.annotations.Nullable;

/** Derives what the owners of the paying account sign on Ethereum. */
final class Safe extends Settlement {
  private static final ByteString COURIER = fromHex("1b636a92dae1a1e6ec2017cda357222b73a12774");
  private static final ByteString FACTORY = fromHex("4e1dcf7ad4e460cfd30791ccc4f9c8a4f820ec67");
  private static final ByteString MULTI_SEND = fromHex("9641d764fc13c8b624c04430c7356c1c7c8102e2");
  private static final ByteString CREATION_HASH =
      fromHex("76733d705f71b79841c0ee960a0ca880f779cde7ef446c989e6d23efc0a4adfb");
  private static final String FALLBACK = "0xfd0732Dc9E303f09fCEf3a7388Ad10A83459Ec99";
  private static final String ZERO = "0x0000000000000000000000000000000000000000";

  /** The head of the Safe's linked list of owners. */
  private static final String SENTINEL = "0x0000000000000000000000000000000000000001";

  private static final String SETUP =
      "setup(address[],uint256,address,bytes,address,address,uint256,address)";
  private static final ByteString DOMAIN_TYPE =
      hashText("EIP712Domain(uint256 chainId,address verifyingContract)");
  private static final ByteString SAFE_TX_TYPE =
      hashText(
          "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,"
              + "uint256 baseGas,uint256 gasPrice,address gasToken,address refundReceiver,"
              + "uint256 nonce)");
  private static final String TEMPLATE =
      "[A-Za-z_$][A-Za-z0-9_$]*\\((uint64|uint128|uint256|int256)\\)";
  private static final int MARKER_LENGTH = 149;
  private static final long MARKER_GAS = 50_000;
  private static final long HANDOVER_GAS_PER_BYTE = 400;

  private final ChainTarget chain;
  private final ByteString account;
  private final long epoch;
  private final ByteString handover;

  /** The owners, in the order of the Safe's own list. */
  private List<String> owners;

  Safe(Rules rules, @Nullable Rules previous) {
    chain = rules.chain;
    epoch = rules.epoch;
    String id = chain.getChainId();
    require(
        id.matches("[1-9][0-9]{0,19}") && new BigInteger(id).bitLength() <= 64,
        "the chain id is not valid");
    require(chain.getAccount().matches("0x[0-9a-f]{40}"), "the account is not valid");
    boolean adopted = chain.getAdopted();
    within("first_nonce", chain.getFirstNonce(), adopted ? 2 : 0, adopted ? 0xffff_ffffL : 0);
    within("confirmations", chain.getConfirmations(), 0, 0);
    within("call_gas", chain.getCallGas(), 100_000, 10_000_000);
    if (chain.getEncoding() == PayloadEncoding.PAYLOAD_ENCODING_EVM_TEMPLATE) {
      require(isAddress(chain.getDestination()), "the destination is not valid");
      require(chain.getFunction().matches(TEMPLATE), "the function is not valid");
    } else {
      require(
          chain.getEncoding() == PayloadEncoding.PAYLOAD_ENCODING_EVM_CALL,
          "the encoding is not valid");
      require(
          chain.getDestination().isEmpty() && chain.getFunction().isEmpty(),
          "calls need no template");
    }
    this.account = fromHex(chain.getAccount().substring(2));
    this.owners =
        rules.members.values().stream()
            .map(it -> Address.toChecksumAddress("0x" + Ids.hex(it.getChainAddress())))
            .collect(toList());
    if (previous == null) {
      if (!adopted) {
        checkAccount(rules.document);
      }
      handover = ByteString.EMPTY;
    } else {
      ByteString calls = takeOver((Safe) previous.settlement, rules.document.getThreshold());
      handover = handoverMarker(epoch, rules.digest).concat(calls);
    }
  }

  @Override
  ByteString handover() {
    return handover;
  }

  @Override
  boolean allowsChange(ByteString digest, @Nullable Reservation reservation) {
    return reservation != null
        && reservation.getPayload().startsWith(handoverMarker(epoch + 1, digest));
  }

  @Override
  void checkValue(Choice value) {
    call(value);
  }

  /** An earlier cluster may have left its markers on an adopted Safe, so the key differs. */
  private ByteString handoverMarker(long newEpoch, ByteString digest) {
    String since = chain.getAdopted() ? " from nonce " + chain.getFirstNonce() : "";
    return marker("rules:" + newEpoch + since, digest);
  }

  private List<ByteString> forbidden() {
    return Arrays.asList(zeros(20), COURIER, account);
  }

  /** Requires the CREATE2 address of the Safe that has these owners and no hidden ones. */
  private void checkAccount(RulesDocument genesis) {
    RulesDocument unnamed = genesis.toBuilder().setChain(chain.toBuilder().clearAccount()).build();
    ByteString setup =
        abi(SETUP, owners, genesis.getThreshold(), ZERO, new byte[0], FALLBACK, ZERO, 0, ZERO);
    ByteString salt = keccak(keccak(setup), keccak(unnamed.toByteString()));
    ByteString derived = keccak(fromHex("ff"), FACTORY, salt, CREATION_HASH).substring(12);
    require(derived.equals(account), "the account is not derived from the genesis");
  }

  /** Returns the calls that replace the previous owners, and adopts the order that they leave. */
  private ByteString takeOver(Safe previous, int threshold) {
    require(chain.getChainId().equals(previous.chain.getChainId()), "the chain has changed");
    require(account.equals(previous.account), "the account has changed");
    // Only an adopted Safe has a first nonce, so this also keeps `adopted` unchanged.
    require(chain.getFirstNonce() == previous.chain.getFirstNonce(), "the adoption has changed");
    List<ByteString> calls = new ArrayList<>();
    List<String> kept = new ArrayList<>();
    for (String owner : owners) {
      if (!previous.owners.contains(owner)) {
        calls.add(abi("addOwnerWithThreshold(address,uint256)", owner, 1));
        kept.add(0, owner);
      }
    }
    for (String owner : previous.owners) {
      if (owners.contains(owner)) {
        kept.add(owner);
      } else {
        String before = kept.isEmpty() ? SENTINEL : kept.get(kept.size() - 1);
        calls.add(abi("removeOwner(address,address,uint256)", before, owner, 1));
      }
    }
    calls.add(abi("changeThreshold(uint256)", threshold));
    calls.replaceAll(it -> pack(account, ByteString.EMPTY, it));
    owners = kept;
    return ByteString.copyFrom(calls);
  }

  /** Returns the call or the batch that a value stands for. */
  private EvmCall call(Choice value) {
    EvmCall call;
    if (chain.getFunction().isEmpty()) {
      call = decode(EvmCall.parser(), value.getData());
    } else {
      require(value.hasNumber(), "the value is not a number");
      call =
          EvmCall.newBuilder()
              .setTo(fromHex(chain.getDestination().substring(2)))
              .setData(
                  hashText(chain.getFunction()).substring(0, 4).concat(word(value.getNumber())))
              .build();
    }
    if (call.getCallsHash().isEmpty()) {
      require(call.getTo().size() == 20 && call.getGas() == 0, "the value is not a call");
    } else {
      CallBatch.checkValue(call);
    }
    require(!forbidden().contains(call.getTo()), "the payee is forbidden");
    require(
        call.getAmount().size() <= 16 && !call.getAmount().startsWith(zeros(1)),
        "the amount is not valid");
    String again = call.getAgain();
    require(again.isEmpty() || (Ids.isTxId(again) && !Ids.isRules(again)), "again is not valid");
    return call;
  }

  @Override
  ByteString payload(String txId, Choice value) {
    EvmCall call = call(value);
    ByteString packed = pack(call.getTo(), call.getAmount(), call.getData());
    return paymentMarker(txId, call, packed).concat(packed);
  }

  @Override
  ByteString payloadWith(String txId, Choice value, ByteString calls) {
    EvmCall batch = call(value);
    if (batch.getCallsHash().isEmpty()) {
      return super.payloadWith(txId, value, calls);
    }
    CallBatch.checkCalls(batch, calls, forbidden());
    ByteString first = paymentMarker(txId, batch, calls);
    return first.concat(new CallBatch(batch.getGas(), multiSendHash(first.concat(calls))).encode());
  }

  /** Returns the EIP-712 message that an owner signs for a reservation. */
  @Override
  byte[] approval(Reservation reservation) {
    ByteString payload = reservation.getPayload();
    ByteString calls = payload.substring(Math.min(MARKER_LENGTH + 1, payload.size()));
    long extra = calls.startsWith(account) ? HANDOVER_GAS_PER_BYTE * calls.size() : 0;
    CallBatch batch = CallBatch.read(payload.substring(Math.min(MARKER_LENGTH, payload.size())));
    long callGas = batch == null ? chain.getCallGas() + extra : batch.gas;
    // A call gets only 63/64 of the gas (EIP-150).
    long gas = (callGas * 64 + 62) / 63 + MARKER_GAS;
    ByteString data = batch == null ? multiSendHash(payload) : batch.dataHash;
    ByteString domain =
        keccak(DOMAIN_TYPE, word(Long.parseUnsignedLong(chain.getChainId())), word(account));
    ByteString safeTx =
        keccak(
            SAFE_TX_TYPE,
            word(MULTI_SEND),
            word(0),
            data,
            word(1),
            word(gas),
            zeros(4 * 32),
            word(reservation.getNonce()));
    return fromHex("1901").concat(domain).concat(safeTx).toByteArray();
  }

  /** Returns the call that stores a payment marker, with which every payload begins. */
  private static ByteString marker(String name, ByteString digest) {
    return pack(
        COURIER, ByteString.EMPTY, hashText(name).concat(digest.substring(0, 24)).concat(zeros(8)));
  }

  private static ByteString paymentMarker(String txId, EvmCall call, ByteString packed) {
    String first = call.getAgain().isEmpty() ? txId : call.getAgain();
    return marker(first, keccak(hashText(txId), packed));
  }

  private static ByteString multiSendHash(ByteString packed) {
    return keccak(abi("multiSend(bytes)", packed.toByteArray()));
  }

  /** Encodes one call for the contract MultiSend. */
  private static ByteString pack(ByteString to, ByteString amount, ByteString data) {
    return zeros(1).concat(to).concat(word(amount)).concat(word(data.size())).concat(data);
  }

  private static ByteString abi(String function, Object... args) {
    return ByteString.copyFrom(Abi.encodeFunction(function, args));
  }

  private static ByteString word(long unsigned) {
    return ByteString.copyFrom(ByteBuffer.allocate(32).putLong(24, unsigned).array());
  }

  private static ByteString word(ByteString value) {
    return zeros(32 - value.size()).concat(value);
  }

  private static ByteString zeros(int count) {
    return ByteString.copyFrom(new byte[count]);
  }

  private static ByteString hashText(String text) {
    return keccak(ByteString.copyFromUtf8(text));
  }

  private static boolean isAddress(String text) {
    return text.matches("0[xX]([0-9a-f]{40}|[0-9A-F]{40})")
        || (text.matches("0[xX][0-9a-fA-F]{40}")
            && Address.toChecksumAddress(text.toLowerCase(Locale.ROOT))
                .endsWith(text.substring(2)));
  }
}
