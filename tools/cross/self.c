// The demo starts its own program again, which the kernel cannot run unless root has registered
// QEMU with it. This library makes the program find the script that runs it in QEMU instead.
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

ssize_t readlink(const char *path, char *buffer, size_t size) {
    if (strcmp(path, "/proc/self/exe") != 0) {
        return readlinkat(AT_FDCWD, path, buffer, size);
    }
    size_t length = strnlen(WRAPPER, size);
    memcpy(buffer, WRAPPER, length);
    return (ssize_t)length;
}
