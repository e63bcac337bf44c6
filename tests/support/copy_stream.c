/* Usage: copy-stream FILE
 * Copies its input to its output and to FILE as it arrives. Some versions of uutils' tee wait for a newline, or stop after a
 * short read. */
#include <stdio.h>
#include <unistd.h>

static int write_now(FILE *stream, const char *bytes, size_t length) {
    return fwrite(bytes, 1, length, stream) == length && fflush(stream) == 0;
}

int main(int argc, char **argv) {
    char bytes[8192];
    ssize_t length;
    FILE *copy;

    if (argc != 2) {
        fputs("usage: copy-stream FILE\n", stderr);
        return 2;
    }

    copy = fopen(argv[1], "w");
    if (copy == NULL) {
        perror(argv[1]);
        return 1;
    }

    while ((length = read(STDIN_FILENO, bytes, sizeof bytes)) > 0) {
        if (!write_now(stdout, bytes, length) || !write_now(copy, bytes, length)) {
            return 1;
        }
    }
    return length < 0;
}
