// Checks the library against the conformance vectors, and with arguments that it must refuse.
//
//     vectors DIRECTORY STEP
//
// A STEP of 10 takes every tenth case of proofs.json.

#include <assert.h>
#include <jansson.h>
#include <quorate.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char BASE64[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
static const char HEX[] = "0123456789abcdef";
static int failures;

static json_t *load(const char *file) {
    json_error_t error;
    json_t *json = json_load_file(file, JSON_ALLOW_NUL, &error);
    if (!json) {
        fprintf(stderr, "%s: %s\n", file, error.text);
        exit(2);
    }
    return json;
}

static const char *text(const json_t *object, const char *key) {
    const char *found = json_string_value(json_object_get(object, key));
    return found ? found : "";
}

// The result has no spare byte, so that valgrind notices a read beyond its end.
static uint8_t *decode(const char *digits, const char *alphabet, size_t *length) {
    unsigned width = alphabet == HEX ? 4 : 6, bits = 0, count = 0;
    *length = strspn(digits, alphabet) * width / 8;
    uint8_t *bytes = malloc(*length);
    for (size_t at = 0; at < *length; digits++) {
        bits = bits << width | (unsigned)(strchr(alphabet, *digits) - alphabet);
        if ((count += width) >= 8) bytes[at++] = (uint8_t)(bits >> (count -= 8));
    }
    return bytes;
}

static json_t *verify(const uint8_t *proof, size_t length, const char *cluster_id, uint64_t min_epoch) {
    char *json = quorate_verify(proof, length, cluster_id, min_epoch);
    json_t *result = json_loads(json, JSON_ALLOW_NUL, nullptr);
    quorate_free(json);
    assert(json_is_boolean(json_object_get(result, "valid")));
    return result;
}

// Writes a valid proof's result as proofs.json does.
static void describe(const json_t *result, FILE *out) {
    const char *keys[] = {"epoch", "tx_id", "value", "nonce", "node_id", "voters", "signers", "accusers", nullptr};
    fputs(text(result, "kind"), out);
    for (const char **key = keys; *key; key++) {
        json_t *field = json_object_get(result, *key), *name;
        size_t i;
        if (json_is_string(field)) fprintf(out, " %s", json_string_value(field));
        if (json_is_null(field)) fputs(" 0", out);
        json_array_foreach(field, i, name) fprintf(out, "%c%s", i ? ',' : ' ', json_string_value(name));
    }
    if (!strcmp(text(result, "violation"), "DOUBLE_VOTING")) fputs(" 1", out);
    if (!strcmp(text(result, "violation"), "MINORITY_VOTE")) fputs(" 2", out);
}

static void compare(const char *name, const char *expected, const char *found) {
    if (!strcmp(expected, found)) return;
    fprintf(stderr, "%s: expected \"%s\", but found \"%s\"\n", name, expected, found);
    failures++;
}

// Compares a result with a verdict, and releases the result.
static void expect(const char *name, const char *verdict, json_t *result) {
    char *found;
    size_t length;
    FILE *out = open_memstream(&found, &length);
    if (json_is_true(json_object_get(result, "valid"))) {
        describe(result, out);
    } else {
        assert(*text(result, "message"));
        fputs(text(result, "reason"), out);
    }
    fclose(out);
    compare(name, verdict, found);
    free(found);
    json_decref(result);
}

// If a file of values has the decided value, compares the payment with it and returns true.
static bool check_payment(const json_t *result, const json_t *values, const char *native_asset) {
    json_t *paid = json_object_get(result, "payment"), *it;
    size_t i;
    if (!json_is_object(paid)) return false;
    json_array_foreach(values, i, it) {
        if (strcmp(text(it, "value"), text(result, "value") + strlen("0x"))) continue;
        const char *asset = *text(paid, "token") ? text(paid, "token") : native_asset;
        const char *after_network = strchr(text(it, "expected"), ' ');
        char found[256];
        snprintf(found, sizeof found, " %s %s%s%s", text(paid, "payee"), text(paid, "units"), *asset ? " " : "", asset);
        compare(text(it, "case"), after_network ? after_network : "REFUSED", found);
        return true;
    }
    return false;
}

static void check_proofs(size_t step) {
    json_t *cases = load("proofs.json"), *bitcoin = load("bitcoin_values.json"), *solana = load("solana_values.json");
    int proofs = 0, on_bitcoin = 0, on_solana = 0;
    for (size_t i = 0, length; i < json_array_size(cases); i += step, proofs++) {
        json_t *it = json_array_get(cases, i);
        uint8_t *proof = decode(text(it, "proof"), BASE64, &length);
        uint64_t min_epoch = (uint64_t)json_integer_value(json_object_get(it, "min_epoch"));
        json_t *result = verify(proof, length, text(it, "cluster_id"), min_epoch);
        on_bitcoin += check_payment(result, bitcoin, "");
        on_solana += check_payment(result, solana, "SOL");
        expect(text(it, "case"), text(it, "expected"), result);
        free(proof);
    }
    printf("checked %d proofs, with %d payments on Bitcoin and %d on Solana\n", proofs, on_bitcoin, on_solana);
    assert(proofs && (step > 1 || (on_bitcoin && on_solana)));
    json_decref(cases);
    json_decref(bitcoin);
    json_decref(solana);
}

// Spoils each argument of a valid call.
static void check_arguments(const uint8_t *proof, size_t length, const char *id) {
    const char *invalid = "INVALID_ARGUMENT";
    uint8_t *large = calloc(QUORATE_MAX_PROOF_LEN + 1, 1);
    char long_id[80];
    snprintf(long_id, sizeof long_id, "%s00", id);
    expect("a null proof", invalid, verify(nullptr, length, id, 1));
    expect("a null proof of length 0", "MALFORMED", verify(nullptr, 0, id, 1));
    expect("an empty proof", "MALFORMED", verify(proof, 0, id, 1));
    expect("a truncated proof", "MALFORMED", verify(proof, length - 1, id, 1));
    expect("the longest input", "MALFORMED", verify(large, QUORATE_MAX_PROOF_LEN, id, 1));
    expect("an oversized input", invalid, verify(large, QUORATE_MAX_PROOF_LEN + 1, id, 1));
    expect("a length of -1", invalid, verify(proof, SIZE_MAX, id, 1));
    expect("a null cluster id", invalid, verify(proof, length, nullptr, 1));
    expect("an empty cluster id", invalid, verify(proof, length, "", 1));
    expect("a short cluster id", invalid, verify(proof, length, id + 2, 1));
    expect("a long cluster id", invalid, verify(proof, length, long_id, 1));
    expect("a cluster id that is not UTF-8", invalid, verify(proof, length, "\xff", 1));
    expect("an epoch beyond 32 bits", "OLD_EPOCH", verify(proof, length, id, UINT64_C(1) << 32));
    quorate_free(nullptr);
    free(large);
}

static void check_statements(void) {
    const char *verdicts[] = {"decided 1 tx_001 42 7 alice,bob", "aborted 1 tx_003 bob,carol", "lied 1 tx_001 carol 1"};
    json_t *file = load("statements.json"), *proofs = json_object_get(file, "proofs"), *it;
    const char *id = text(json_object_get(file, "rules"), "digest");
    size_t i, length;
    assert(json_array_size(proofs) == sizeof verdicts / sizeof *verdicts);
    json_array_foreach(proofs, i, it) {
        uint8_t *proof = decode(text(it, "proof"), HEX, &length);
        expect(text(it, "name"), verdicts[i], verify(proof, length, id, 0));
        if (i == 0) check_arguments(proof, length, id);
        free(proof);
    }
    json_decref(file);
}

int main(int argc, char **argv) {
    if (argc != 3 || chdir(argv[1]) || atoi(argv[2]) < 1) {
        fputs("usage: vectors DIRECTORY STEP\n", stderr);
        return 2;
    }
    check_statements();
    check_proofs((size_t)atoi(argv[2]));
    return failures > 0;
}
