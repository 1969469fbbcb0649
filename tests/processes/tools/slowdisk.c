// slowdisk FILE COMMAND...: each fsync and fdatasync of COMMAND takes as many milliseconds as FILE says at that time.
// It uses seccomp, because LD_PRELOAD does not reach a Go program. COMMAND keeps this process ID.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Without this flag of Linux 5.19, a signal of the Go runtime would start a flush again.
#ifndef SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
#define SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV (1UL << 5)
#endif

// A thread has one flush at a time, and no server has as many threads as FLUSHES_MAX.
enum { FLUSHES_MAX = 1024, REREAD_MS = 20, IDLE_MS = 500 };

static double now_ms(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1e3 + time.tv_nsec / 1e6;
}

// Returns a descriptor that receives the flushes of this process.
static int intercept_flushes(void) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {.len = sizeof rules / sizeof *rules, .filter = rules};
    int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;

    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
    if (listener < 0) err(2, "install a seccomp filter, which needs Linux 5.19");
    return listener;
}

static void delay_flushes(int listener, int setting, pid_t command) {
    static struct { __u64 id; double since_ms; } flushes[FLUSHES_MAX];
    for (unsigned first = 0, end = 0; getppid() == command;) {
        char delay_ms[32] = {0};
        (void)!pread(setting, delay_ms, sizeof delay_ms - 1, 0);

        double left_ms = 0;
        while (first != end && (left_ms = flushes[first].since_ms + atof(delay_ms) - now_ms()) <= 0) {
            struct seccomp_notif_resp response = {.id = flushes[first].id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
            ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
            first = (first + 1) % FLUSHES_MAX;
        }

        struct timespec wait = {.tv_nsec = 1e6 * (first == end ? IDLE_MS : left_ms < REREAD_MS ? left_ms : REREAD_MS)};
        struct pollfd input = {.fd = listener, .events = POLLIN};
        struct seccomp_notif call = {0};
        if (ppoll(&input, 1, &wait, NULL) > 0 && !ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) {
            flushes[end].id = call.id;
            flushes[end].since_ms = now_ms();
            end = (end + 1) % FLUSHES_MAX;
        }
    }
}

int main(int count, char **arguments) {
    if (count < 3) errx(2, "usage: slowdisk FILE COMMAND...");
    int setting = open(arguments[1], O_RDONLY | O_CLOEXEC);
    if (setting < 0) err(2, "open %s", arguments[1]);
    int listener = intercept_flushes();

    pid_t command = getpid(), child = fork();
    if (child < 0) err(2, "fork");
    if (child > 0) {
        execvp(arguments[2], arguments + 2);
        err(2, "run %s", arguments[2]);
    }
    delay_flushes(listener, setting, command);
}
