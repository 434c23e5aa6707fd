// A library for LD_PRELOAD that makes the calls on the files below $HANGING_DATA wait, and notes those of serving threads.
// hanging_disk.rs controls it through files in the directory $HANGING_DISK:
//
//   watching  While it exists, a call on a thread that serves requests appends its name and its file to `serving`.
//   hanging   While it exists, calls wait. Each appends to `waiting` first.
//
// It does not see raw system calls.

#define _GNU_SOURCE

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// The interval at which a waiting call checks its order, in microseconds.
#define POLL_US 5000

// Writes the path of a file of the library. Returns true if the file exists.
static int find(const char *name, char path[PATH_MAX]) {
    snprintf(path, PATH_MAX, "%s/%s", getenv("HANGING_DISK"), name);
    return access(path, F_OK) == 0;
}

static void note(const char *name, const char *call, const char *target) {
    char path[PATH_MAX];
    find(name, path);
    int file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    dprintf(file, "%s %s\n", call, target);
    syscall(SYS_close, file);
}

static int is_serving(void) {
    char name[16] = "";
    prctl(PR_GET_NAME, name);
    return syscall(SYS_gettid) == getpid() || strncmp(name, "serving", strlen("serving")) == 0;
}

static void enter(const char *call, int file) {
    char path[PATH_MAX];
    char target[PATH_MAX] = "";
    const char *data = getenv("HANGING_DATA");
    snprintf(path, sizeof path, "/proc/self/fd/%d", file);
    if (readlink(path, target, sizeof target - 1) < 0 || strncmp(target, data, strlen(data)) != 0) {
        return;
    }
    if (is_serving() && find("watching", path)) {
        note("serving", call, target);
    }
    if (find("hanging", path)) {
        note("waiting", call, target);
    }
    while (find("hanging", path)) {
        usleep(POLL_US);
    }
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
    enter("pwrite", file);
    return syscall(SYS_pwrite64, file, bytes, length, offset);
}

int statx(int file, const char *path, int flags, unsigned int mask, struct statx *status) {
    enter("statx", file);
    return syscall(SYS_statx, file, path, flags, mask, status);
}

int fdatasync(int file) {
    enter("fdatasync", file);
    return syscall(SYS_fdatasync, file);
}

int fsync(int file) {
    enter("fsync", file);
    return syscall(SYS_fsync, file);
}

int close(int file) {
    enter("close", file);
    return syscall(SYS_close, file);
}
