package dev.quorate.evm;

import com.esaulpaugh.headlong.abi.ABIType;
import com.esaulpaugh.headlong.abi.Address;
import com.esaulpaugh.headlong.abi.Function;
import com.esaulpaugh.headlong.abi.Tuple;
import com.esaulpaugh.headlong.abi.TupleType;
import java.lang.reflect.Array;
import java.math.BigInteger;
import java.util.Arrays;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.IntStream;

/** Encodes call data. */
public final class Abi {
  private static final Pattern SIGNATURE = Pattern.compile("[A-Za-z_$][A-Za-z0-9_$]*\\(\\S*\\)");

  private Abi() {}

  /**
   * ABI-encodes a call. Give a number as an int, a long or a {@link BigInteger}, an address as a
   * string with its checksum, bytes as a byte array, and an array or a tuple as a {@link List}.
   *
   * @param signature a canonical signature, such as {@code transfer(address,uint256)}
   * @throws IllegalArgumentException if the signature or an argument is not valid
   */
  public static byte[] encodeFunction(String signature, Object... args) {
    try {
      Function function = SIGNATURE.matcher(signature).matches() ? Function.parse(signature) : null;
      if (function == null || !function.getCanonicalSignature().equals(signature)) {
        throw new IllegalArgumentException(
            "write it with full types only, as in transfer(address,uint256)");
      }
      return function.encodeCall(tuple(function.getInputs(), Arrays.asList(args))).array();
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException("cannot encode " + signature + ": " + e.getMessage(), e);
    }
  }

  static Address address(String text) {
    try {
      return Address.wrap(text);
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException(text + " is not an address with a valid checksum", e);
    }
  }

  /** Converts to the class that headlong needs for a type. It refuses any other class itself. */
  private static Object convert(ABIType<?> type, Object arg) {
    if (arg instanceof List<?> items && type instanceof TupleType) {
      return tuple(type.asTupleType(), items);
    }
    if (arg instanceof List<?> items && type.clazz().isArray()) {
      Object array = Array.newInstance(type.clazz().getComponentType(), items.size());
      for (int i = 0; i < items.size(); i++) {
        Array.set(array, i, convert(type.asArrayType().getElementType(), items.get(i)));
      }
      return array;
    }
    if (arg instanceof Integer || arg instanceof Long || arg instanceof BigInteger) {
      if (type.clazz() == Integer.class) {
        return Integer.valueOf(arg.toString());
      }
      return type.clazz() == Long.class
          ? Long.valueOf(arg.toString())
          : new BigInteger(arg.toString());
    }
    return arg instanceof String text && type.clazz() == Address.class ? address(text) : arg;
  }

  private static Tuple tuple(TupleType<?> types, List<?> args) {
    if (types.size() != args.size()) {
      throw new IllegalArgumentException(
          "expected " + types.size() + " values, not " + args.size());
    }
    return Tuple.from(
        IntStream.range(0, args.size())
            .mapToObj(i -> convert(types.get(i), args.get(i)))
            .toArray());
  }
}
