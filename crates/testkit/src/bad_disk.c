// Preloaded into a process, makes its syncs hang, take long, fail or kill it. See bad_disk.rs.
#define _GNU_SOURCE
#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

// Whether the link of this fault exists, and its target is part of the file's path.
static int has(const char *fault, int file) {
    char link[4096], part[256] = {0}, path[4096] = {0};
    snprintf(link, sizeof link, "%s/%s", getenv("BAD_DISK"), fault);
    if (readlink(link, part, sizeof part - 1) < 0) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, part);
}

static int badly(long call, int file) {
    static atomic_int count;
    const char *fatal = getenv("BAD_DISK_FATAL_SYNC");
    if (fatal && ++count == atoi(fatal)) {
        fputs("killed at the fatal sync\n", stderr);
        raise(SIGKILL);
    }
    while (has("Hung", file)) usleep(20000);
    if (has("Slow", file)) sleep(3);
    if (has("Failing", file)) {
        errno = EIO;
        return -1;
    }
    return (int)syscall(call, file);
}

int fsync(int file) { return badly(SYS_fsync, file); }
int fdatasync(int file) { return badly(SYS_fdatasync, file); }
