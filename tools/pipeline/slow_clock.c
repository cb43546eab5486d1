/* Gives all processes that preload this library one clock, which clock.py can slow down.
 *
 * It replaces the functions of glibc through which Rust, Tokio and SQLite read the time or wait
 * for it. The clocks that count CPU time stay real. It needs 64-bit Linux. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000LL
/* Longer waits are cut to this, so that stretching them cannot overflow. */
#define LONGEST_WAIT (86400 * SECOND)

/* Declares `real` as glibc's own version of a function. */
#define FIND_REAL(name)            \
    static __typeof__(name) *real; \
    if (!real) real = dlsym(RTLD_NEXT, #name)

/* The file that SLOW_CLOCK names. Times are in nanoseconds. */
static const volatile struct {
    /* The real monotonic time from which the clock runs slowly. */
    int64_t slow_from;
    int64_t slowdown;
    /* The wall clock minus the monotonic clock. */
    int64_t wall_offset;
} *shared;

static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void map_clock(void) {
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    const char *path = getenv("SLOW_CLOCK");
    int file = path ? open(path, O_RDONLY) : -1;
    void *mapped = mmap(NULL, sizeof *shared, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) {
        perror("cannot map the file that SLOW_CLOCK names");
        _exit(1);
    }
    close(file);
    shared = mapped;
}

static int64_t to_nanos(const struct timespec *time) {
    if (time->tv_sec >= INT64_MAX / SECOND) return INT64_MAX;
    return time->tv_sec * SECOND + time->tv_nsec;
}

static struct timespec to_timespec(int64_t nanos) {
    return (struct timespec){nanos / SECOND, nanos % SECOND};
}

static int64_t real_now(clockid_t clock) {
    struct timespec time;
    real_clock_gettime(clock, &time);
    return to_nanos(&time);
}

static int64_t cluster_now(clockid_t clock) {
    int64_t now = real_now(CLOCK_MONOTONIC);
    int64_t slow_from = shared->slow_from;
    if (now > slow_from) now = slow_from + (now - slow_from) / shared->slowdown;
    return clock == CLOCK_REALTIME ? now + shared->wall_offset : now;
}

static int64_t slowdown(void) {
    return shared && real_now(CLOCK_MONOTONIC) > shared->slow_from ? shared->slowdown : 1;
}

/* How long a wait really takes. */
static int64_t stretch(int64_t nanos) {
    if (nanos < 0) return 0;
    return (nanos < LONGEST_WAIT ? nanos : LONGEST_WAIT) * slowdown();
}

static struct timespec real_timeout(clockid_t clock, int is_absolute, const struct timespec *timeout) {
    if (!shared) return *timeout;
    if (!is_absolute) return to_timespec(stretch(to_nanos(timeout)));
    int64_t left = to_nanos(timeout) - cluster_now(clock);
    return to_timespec(real_now(clock) + stretch(left));
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    /* The allocator may ask before map_clock has run. */
    if (!shared) return syscall(SYS_clock_gettime, clock, time);
    if (clock != CLOCK_REALTIME && clock != CLOCK_MONOTONIC && clock != CLOCK_BOOTTIME)
        return real_clock_gettime(clock, time);
    *time = to_timespec(cluster_now(clock));
    return 0;
}

int epoll_wait(int poller, struct epoll_event *events, int most, int timeout_ms) {
    FIND_REAL(epoll_wait);
    int64_t real_ms = timeout_ms > 0 ? timeout_ms * slowdown() : timeout_ms;
    return real(poller, events, most, real_ms < INT_MAX ? real_ms : INT_MAX);
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *timeout, struct timespec *left) {
    FIND_REAL(clock_nanosleep);
    int is_absolute = flags & TIMER_ABSTIME;
    struct timespec stretched = real_timeout(clock, is_absolute, timeout);
    int error = real(clock, flags, &stretched, left);
    if (error && left && !is_absolute) *left = to_timespec(to_nanos(left) / slowdown());
    return error;
}

int nanosleep(const struct timespec *timeout, struct timespec *left) {
    FIND_REAL(nanosleep);
    struct timespec stretched = real_timeout(CLOCK_MONOTONIC, 0, timeout);
    int result = real(&stretched, left);
    if (result && left) *left = to_timespec(to_nanos(left) / slowdown());
    return result;
}

int usleep(useconds_t micros) {
    struct timespec timeout = to_timespec(micros * 1000LL);
    return nanosleep(&timeout, NULL);
}

/* Rust's locks and condition variables wait on futexes, for which glibc has no other function. */
long syscall(long number, ...) {
    FIND_REAL(syscall);
    enum { OPERATION = 1, TIMEOUT = 3, ARGUMENTS = 6 };
    long args[ARGUMENTS];
    va_list list;
    va_start(list, number);
    for (int at = 0; at < ARGUMENTS; at++) args[at] = va_arg(list, long);
    va_end(list);

    struct timespec stretched;
    int command = args[OPERATION] & FUTEX_CMD_MASK;
    if (number == SYS_futex && (command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET) && args[TIMEOUT]) {
        clockid_t clock = args[OPERATION] & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC;
        stretched = real_timeout(clock, command == FUTEX_WAIT_BITSET, (const void *)args[TIMEOUT]);
        args[TIMEOUT] = (long)&stretched;
    }
    return real(number, args[0], args[1], args[2], args[3], args[4], args[5]);
}
