// Wraps the PKCS#11 module in DIR, and behaves as CloudHSM and Luna are reported to. It has no
// read-only sessions, knows Ed25519 only by its older identifier, and answers CKR_FUNCTION_FAILED
// to a wrong PIN and to one login for each of the files `throttled` and `throttled-again`.

#include <dlfcn.h>
#include <string.h>
#include <unistd.h>

typedef unsigned long ck;
typedef struct { ck type; const char *value; ck length; } attribute;

static struct list {
    unsigned char version[2];
    void *functions[68];
} own, *real;
enum { OPEN_SESSION = 12, LOGIN = 18, GENERATE_KEY_PAIR = 59 };
enum { FUNCTION_FAILED = 0x06, PIN_INCORRECT = 0xa0, CURVE_NOT_SUPPORTED = 0x140 };
enum { RW_SESSION = 2, EC_PARAMS = 0x180 };

#define NEXT(position, like) ((__typeof__(&like))real->functions[position])

static ck open_session(ck slot, ck flags, void *application, void *notify, ck *session) {
    if (!(flags & RW_SESSION)) return FUNCTION_FAILED;
    return NEXT(OPEN_SESSION, open_session)(slot, flags, application, notify, session);
}

static ck log_in(ck session, ck user, char *pin, ck length) {
    if (!unlink(DIR "/throttled") || !unlink(DIR "/throttled-again")) return FUNCTION_FAILED;
    ck result = NEXT(LOGIN, log_in)(session, user, pin, length);
    return result == PIN_INCORRECT ? FUNCTION_FAILED : result;
}

static ck generate(ck session, void *how, attribute *public, ck n, attribute *private, ck m, ck *one, ck *other) {
    for (attribute *it = public; it < public + n; it++) {
        if (it->type != EC_PARAMS) continue;
        if (it->length != 11 || memcmp(it->value, "\x06\x09\x2b\x06\x01\x04\x01\xda\x47\x0f\x01", 11))
            return CURVE_NOT_SUPPORTED;
        *it = (attribute){EC_PARAMS, "\x06\x03\x2b\x65\x70", 5};
    }
    return NEXT(GENERATE_KEY_PAIR, generate)(session, how, public, n, private, m, one, other);
}

ck C_GetFunctionList(struct list **list) {
    void *library = dlopen(DIR "/module.so", RTLD_NOW);
    ((__typeof__(&C_GetFunctionList))dlsym(library, "C_GetFunctionList"))(&real);
    own = *real;
    own.functions[OPEN_SESSION] = open_session;
    own.functions[LOGIN] = log_in;
    own.functions[GENERATE_KEY_PAIR] = generate;
    *list = &own;
    return 0;
}
