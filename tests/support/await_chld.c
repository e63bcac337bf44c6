/* Prints a line, and then sleeps until it gets CHLD. */
#include <signal.h>
#include <stdio.h>

int main(void) {
    sigset_t signals;
    int number;
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    sigprocmask(SIG_BLOCK, &signals, NULL);

    puts("ready");
    fflush(stdout);
    return sigwait(&signals, &number);
}
