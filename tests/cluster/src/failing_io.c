// Fails the reads or the meta page writes of a process, as failing_io.rs describes.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

// LMDB writes a meta page from its map size to its transaction id.
#define META_WRITE_BYTES 120

// A node restarts by executing itself with its current environment.
__attribute__((constructor)) static void leave_next_process_alone(void) {
    if (getenv("FAILING_ONE_PROCESS")) {
        unsetenv("LD_PRELOAD");
    }
}

// Returns the error for this file from the rule at `variable`, or 0. A rule is a symbolic link
// to "CODE PART_OF_A_PATH".
static int error_of(const char *variable, int file) {
    char rule[256] = {0};
    if (readlink(getenv(variable), rule, sizeof rule - 1) < 0) {
        return 0;
    }

    char link[64];
    char path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) < 0 || !strstr(path, strchr(rule, ' ') + 1)) {
        return 0;
    }
    return atoi(rule);
}

// Like the kernel, this passes the device's error on only to direct I/O.
static int fails_read(int file) {
    int error = error_of("FAILING_READS", file);
    if (error) {
        errno = fcntl(file, F_GETFL) & O_DIRECT ? error : EIO;
    }
    return error;
}

ssize_t read(int file, void *into, size_t length) {
    return fails_read(file) ? -1 : syscall(SYS_read, file, into, length);
}

ssize_t pread64(int file, void *into, size_t length, off64_t offset) {
    return fails_read(file) ? -1 : syscall(SYS_pread64, file, into, length, offset);
}

// The page cache takes the bytes, and then their sync fails, once.
ssize_t pwrite(int file, const void *bytes, size_t length, off_t offset) {
    ssize_t written = syscall(SYS_pwrite64, file, bytes, length, offset);
    int error = length == META_WRITE_BYTES ? error_of("FAILING_META_WRITE", file) : 0;
    if (!error || unlink(getenv("FAILING_META_WRITE"))) {
        return written;
    }

    errno = error;
    return -1;
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
    return pwrite(file, bytes, length, offset);
}
