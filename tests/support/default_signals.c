/* Usage: default-signals PROGRAM [ARGUMENT]...
 * Runs a program with no signal ignored or blocked. A shell cannot do that, and env(1) only from coreutils 8.31 on. */
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

int main(int argc, char **argv) {
    sigset_t none;
    int number;

    if (argc < 2) {
        fputs("usage: default-signals PROGRAM [ARGUMENT]...\n", stderr);
        return 2;
    }

    for (number = 1; number < NSIG; number++) {
        signal(number, SIG_DFL);
    }
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);

    execvp(argv[1], argv + 1);
    perror(argv[1]);
    return 127;
}
