// A PKCS#11 module that passes every call to SoftHSM (REAL), counts the refused logins, and
// misbehaves while certain files exist in DIR. SoftHSM itself never fails and counts nothing.

#include <dlfcn.h>
#include <stdio.h>
#include <unistd.h>

typedef unsigned long ck;
typedef unsigned char byte;

// CK_FUNCTION_LIST of version 2.40, and the positions of some of its functions.
static struct list {
    byte version[2];
    void *functions[68];
} own, *real;
enum { OPEN_SESSION = 12, CLOSE_SESSION = 13, LOGIN = 18, SIGN = 43 };
enum { GENERAL_ERROR = 0x05, DEVICE_REMOVED = 0x32, PIN_INCORRECT = 0xa0 };

#define IS(fault) (access(DIR "/" fault, F_OK) == 0)
#define NEXT(position, like) ((__typeof__(&like))real->functions[position])

static ck open_session(ck slot, ck flags, void *application, void *notify, ck *session) {
    if (IS("absent")) return DEVICE_REMOVED;
    return NEXT(OPEN_SESSION, open_session)(slot, flags, application, notify, session);
}

static ck log_in(ck session, ck user, byte *pin, ck length) {
    ck result = NEXT(LOGIN, log_in)(session, user, pin, length);
    if (result == PIN_INCORRECT) {
        FILE *count = fopen(DIR "/wrong-pins", "a");
        fputc('.', count);
        fclose(count);
    }
    return result;
}

static ck sign(ck session, byte *data, ck length, byte *signature, ck *size) {
    while (IS("hanging")) usleep(10000);
    if (IS("absent") || unlink(DIR "/expiring") == 0) ((ck(*)(ck))real->functions[CLOSE_SESSION])(session);
    // Without a buffer, the call only asks for the size.
    if (signature && IS("slow")) usleep(100000);
    ck result = NEXT(SIGN, sign)(session, data, length, signature, size);
    if (signature && IS("corrupt")) signature[40] ^= 1;
    return result;
}

ck C_GetFunctionList(struct list **list) {
    void *library = dlopen(REAL, RTLD_NOW);
    if (!library) return GENERAL_ERROR;
    ((__typeof__(&C_GetFunctionList))dlsym(library, "C_GetFunctionList"))(&real);
    own = *real;
    own.functions[OPEN_SESSION] = open_session;
    own.functions[LOGIN] = log_in;
    own.functions[SIGN] = sign;
    *list = &own;
    return 0;
}
