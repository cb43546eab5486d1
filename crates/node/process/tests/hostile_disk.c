/* Preloaded into a node. A file such as flush-journal.db-wal in the directory DISK_FAULTS makes one
   such call fail. The next call succeeds, as a flush does after the system has dropped the data. */
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int fails(const char *call, int file) {
    char link[64], path[PATH_MAX] = "", fault[2 * PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) < 0) return 0;
    snprintf(fault, sizeof fault, "%s/%s-%s", getenv("DISK_FAULTS"), call, basename(path));
    if (unlink(fault)) return 0;
    errno = EIO;
    return 1;
}

int fsync(int file) { return fails("flush", file) ? -1 : syscall(SYS_fsync, file); }

int fdatasync(int file) { return fsync(file); }

ssize_t pwrite64(int file, const void *bytes, size_t size, off64_t at) {
    return fails("write", file) ? -1 : syscall(SYS_pwrite64, file, bytes, size, at);
}
