/* Preloaded into a node. It shifts the wall clock and breaks the connections to some ports, as the
   file in MACHINE_STATE says at that moment. The monotonic clock stays right. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static const volatile struct {
    int64_t seconds_ahead;
    uint16_t cut_ports[]; /* The list ends with 0. */
} *state;

static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void map_state(void) {
    int file = open(getenv("MACHINE_STATE"), O_RDONLY);
    void *mapped = mmap(NULL, 4096, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    close(file);
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    state = mapped;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    /* An allocator can ask before the constructor has run. */
    if (!state) return syscall(SYS_clock_gettime, clock, time);
    int result = real_clock_gettime(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += state->seconds_ahead;
    return result;
}

/* Shuts a connection down if it leads to a port that is cut, and returns whether it did. */
static int cut(int socket) {
    struct sockaddr_in peer;
    socklen_t size = sizeof peer;
    if (!state || !state->cut_ports[0]) return 0;
    if (getpeername(socket, (struct sockaddr *)&peer, &size) || peer.sin_family != AF_INET) return 0;
    for (int at = 0; state->cut_ports[at]; at++) {
        if (state->cut_ports[at] == ntohs(peer.sin_port)) return !shutdown(socket, SHUT_RDWR);
    }
    return 0;
}

ssize_t recv(int socket, void *buffer, size_t size, int flags) {
    return cut(socket) ? 0 : recvfrom(socket, buffer, size, flags, NULL, NULL);
}

ssize_t writev(int socket, const struct iovec *parts, int count) {
    cut(socket);
    return syscall(SYS_writev, socket, parts, count);
}
