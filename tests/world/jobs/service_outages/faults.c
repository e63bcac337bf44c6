/* Preloaded to break lookups. Each fault lasts while its file exists in /tmp/faults. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* The file FAULT applies to every name, and FAULT.NAME to one. */
static int is_active(const char *fault, const char *name) {
    char all[300], one[600];

    snprintf(all, sizeof all, "/tmp/faults/%s", fault);
    snprintf(one, sizeof one, "%s.%s", all, name);
    return access(all, F_OK) == 0 || access(one, F_OK) == 0;
}

static void note_lookup(const char *name) {
    FILE *file = fopen("/tmp/lookups", "a");

    if (file != NULL) {
        fprintf(file, "%s\n", name);
        fclose(file);
    }
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
    __typeof__(getaddrinfo) *original = dlsym(RTLD_NEXT, "getaddrinfo");

    if (name == NULL || strncmp(name, "node", 4) != 0 || (hints != NULL && hints->ai_flags & AI_NUMERICHOST)) {
        return original(name, service, hints, result);
    }
    if (is_active("silent", name)) {
        note_lookup(name);
        sleep(30);
        return EAI_AGAIN;
    }
    if (is_active("slow", name)) {
        sleep(is_active("slower", name) ? 5 : 2);
    }
    if (is_active("try-again", name)) {
        return EAI_AGAIN;
    }
    return is_active("no-name", name) ? EAI_NONAME : original(name, service, hints, result);
}

/* ssh uses this function. */
struct passwd *getpwuid(uid_t uid) {
    __typeof__(getpwuid) *original = dlsym(RTLD_NEXT, "getpwuid");

    return is_active("no-user", "ssh") ? NULL : original(uid);
}

/* peermon uses this one. */
int getpwuid_r(uid_t uid, struct passwd *entry, char *buffer, size_t size, struct passwd **result) {
    __typeof__(getpwuid_r) *original = dlsym(RTLD_NEXT, "getpwuid_r");

    *result = NULL;
    return is_active("no-user", "peermon") ? 0 : original(uid, entry, buffer, size, result);
}
