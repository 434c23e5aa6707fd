// A library for LD_PRELOAD that records the syncs of a process, and makes them slow or fail. sync_spy.rs controls it
// through files in the directory $SYNC_SPY:
//
//   failing   If it exists, a sync fails with EIO if the content that it covers contains the text of this file.
//   slow      If it exists, a sync takes SLOW_US longer.
//   INODE     Each successful sync appends the content that the file had when the sync began.
//
// The content of a directory is its names, one on each line.

#define _GNU_SOURCE

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// The delay of a slow sync in microseconds: far more than a response needs to reach the test.
#define SLOW_US 30000

struct content {
    char *bytes;
    size_t length;
};

// Ends the process if the spy itself fails, which must not look like a failed sync.
static void require(int holds, const char *what) {
    if (!holds) {
        perror(what);
        abort();
    }
}

static void copy_names(const char *path, FILE *to) {
    DIR *dir = opendir(path);
    require(dir != NULL, path);
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        fprintf(to, "%s\n", entry->d_name);
    }
    closedir(dir);
}

static void copy_bytes(const char *path, FILE *to) {
    int file = open(path, O_RDONLY | O_CLOEXEC);
    require(file >= 0, path);
    char buffer[4096];
    ssize_t length;
    while ((length = read(file, buffer, sizeof buffer)) > 0) {
        fwrite(buffer, 1, length, to);
    }
    require(length == 0, path);
    close(file);
}

// Reads a file or a directory. The caller frees the bytes.
static struct content read_content(const char *path, int is_directory) {
    struct content content = {NULL, 0};
    FILE *to = open_memstream(&content.bytes, &content.length);
    require(to != NULL, path);
    (is_directory ? copy_names : copy_bytes)(path, to);
    fclose(to);
    return content;
}

// Writes the path of a file of the spy. Returns true if the file exists.
static int find(const char *name, char path[PATH_MAX]) {
    snprintf(path, PATH_MAX, "%s/%s", getenv("SYNC_SPY"), name);
    return access(path, F_OK) == 0;
}

static int must_fail(struct content covered) {
    char path[PATH_MAX];
    if (!find("failing", path)) {
        return 0;
    }
    struct content text = read_content(path, 0);
    int is_covered = memmem(covered.bytes, covered.length, text.bytes, text.length) != NULL;
    free(text.bytes);
    return is_covered;
}

static void delay_if_slow(void) {
    char path[PATH_MAX];
    if (find("slow", path)) {
        usleep(SLOW_US);
    }
}

// Appends in one call, so that concurrent syncs of a file neither mix nor replace their records.
static void record(ino_t inode, struct content covered) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%ju", getenv("SYNC_SPY"), (uintmax_t)inode);
    int file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    require(file >= 0, path);
    require(write(file, covered.bytes, covered.length) == (ssize_t)covered.length, path);
    close(file);
}

static int spy_on(long call, int file) {
    // The descriptor itself may not be open for reading.
    char path[PATH_MAX];
    snprintf(path, sizeof path, "/proc/self/fd/%d", file);
    struct stat status;
    require(fstat(file, &status) == 0, path);
    struct content covered = read_content(path, S_ISDIR(status.st_mode));
    delay_if_slow();
    int error = EIO;
    if (!must_fail(covered)) {
        error = syscall(call, file) == 0 ? 0 : errno;
    }
    if (error == 0) {
        record(status.st_ino, covered);
    }
    free(covered.bytes);
    errno = error;
    return error == 0 ? 0 : -1;
}

int fsync(int file) {
    return spy_on(SYS_fsync, file);
}

int fdatasync(int file) {
    return spy_on(SYS_fdatasync, file);
}
