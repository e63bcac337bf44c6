/* Stands in for NVIDIA's library (libnvidia-ml.so.1) where there is no GPU: so much of NVML as peermon asks for, with figures from a file.
 *
 * $NVML_STUB names it. Lines: a mode alone (mismatch, old, hang, slow, garbage), and for each GPU
 *     gpu NAME TOTAL_MIB USED_MIB BUSY PROCESSES MODE      MODE: 0 default, 2 prohibited, 3 exclusive; _ in names are blanks
 *     mig NAME TOTAL_MIB USED_MIB BUSY PROCESSES MODE      an instance of the GPU before it
 *     lost                                                 a GPU that fell off its bus
 *     broken                                               a GPU that returns "unknown error"
 * These lines modify the GPU before them: "graphics MIB" (a graphics process), "unified" (no memory of its own) and
 * "mig-mode" (MIG is enabled). "driver VERSION" sets the driver version.
 * When it is opened it writes "opened" into $NVML_STUB.log.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { MOST = 64, SUCCESS = 0, INVALID = 2, NOT_SUPPORTED = 3, NOT_FOUND = 6, TOO_SMALL = 7, NO_FUNCTION = 13, LOST = 15, MISMATCH = 18, UNKNOWN = 999 };

typedef struct { char name[96]; unsigned long long total, used, graphics; unsigned busy, processes, mode; int error, parent, unified, mig_mode; } gpu;
typedef struct { unsigned version; unsigned long long total, reserved, free, used; } memory;
typedef struct { unsigned gpu, memory; } utilization;
typedef struct { unsigned pid; unsigned long long used; unsigned gpu_instance, compute_instance; } process;

static gpu gpus[MOST];
static int count, old, garbage;
static char driver[32] = "570.00";

int nvmlInit_v2(void) {
    const char *path = getenv("NVML_STUB");
    char line[256], word[16], log[512];
    FILE *file = path ? fopen(path, "r") : NULL;
    if (!file) return 9;
    snprintf(log, sizeof log, "%s.log", path);
    FILE *opened = fopen(log, "a");
    if (opened) { fputs("opened\n", opened); fclose(opened); }
    count = old = garbage = 0;
    while (fgets(line, sizeof line, file) && count < MOST) {
        gpu *new = &gpus[count];
        memset(new, 0, sizeof *new);
        new->parent = -1;
        if (!strcmp(line, "mismatch\n")) return MISMATCH;
        if (!strcmp(line, "hang\n")) for (;;) pause();
        if (!strcmp(line, "slow\n")) sleep(2);
        if (!strcmp(line, "old\n")) old = 1;
        if (!strcmp(line, "garbage\n")) garbage = 1;
        if (!strcmp(line, "lost\n")) { new->error = LOST; count++; }
        if (!strcmp(line, "broken\n")) { new->error = UNKNOWN; count++; }
        sscanf(line, "driver %31s", driver);
        if (count) {
            gpu *last = &gpus[count - 1];
            sscanf(line, "graphics %llu", &last->graphics);
            last->unified |= !strcmp(line, "unified\n");
            last->mig_mode |= !strcmp(line, "mig-mode\n");
        }
        if (sscanf(line, "%15s %95s %llu %llu %u %u %u", word, new->name, &new->total, &new->used, &new->busy, &new->processes, &new->mode) == 7) {
            for (char *letter = new->name; *letter; letter++) if (*letter == '_') *letter = ' ';
            if (!strcmp(word, "mig")) for (new->parent = count - 1; gpus[new->parent].parent >= 0; new->parent--) {}
            count++;
        }
    }
    fclose(file);
    return SUCCESS;
}
int nvmlShutdown(void) { return SUCCESS; }
const char *nvmlErrorString(int error) { (void)error; return "stub"; }
int nvmlSystemGetDriverVersion(char *version, unsigned length) { snprintf(version, length, "%s", driver); return SUCCESS; }

static int nth(unsigned index, int parent, gpu **found) {
    for (int place = 0; place < count; place++)
        if (gpus[place].parent == parent && index-- == 0) { *found = &gpus[place]; return SUCCESS; }
    return NOT_FOUND;
}
int nvmlDeviceGetCount_v2(unsigned *found) {
    *found = 0;
    for (int place = 0; place < count; place++) *found += gpus[place].parent < 0;
    return SUCCESS;
}
int nvmlDeviceGetHandleByIndex_v2(unsigned index, gpu **device) {
    int result = nth(index, -1, device);
    return result == SUCCESS ? (*device)->error : result;
}
int nvmlDeviceGetName(gpu *device, char *name, unsigned length) {
    if (garbage) { memset(name, 0xff, length - 1); name[length - 1] = 0; return SUCCESS; }
    snprintf(name, length, "%s", device->name);
    return SUCCESS;
}
int nvmlDeviceGetMemoryInfo_v2(gpu *device, memory *info) {
    if (old) return NO_FUNCTION;
    if (device->unified) return NOT_SUPPORTED;
    info->total = device->total << 20;
    info->used = device->used << 20;
    info->reserved = 0;
    info->free = info->total - info->used;
    if (garbage) info->free = info->used = ~0ull;
    return SUCCESS;
}
int nvmlDeviceGetUtilizationRates(gpu *device, utilization *rates) {
    if (device->parent >= 0) return NOT_SUPPORTED;
    rates->gpu = garbage ? ~0u : device->busy;
    rates->memory = 0;
    return SUCCESS;
}
int nvmlDeviceGetComputeMode(gpu *device, unsigned *mode) { *mode = garbage ? 77 : device->mode; return SUCCESS; }
int nvmlDeviceGetComputeRunningProcesses_v3(gpu *device, unsigned *found, process *list) {
    unsigned room = *found;
    *found = device->processes;
    if (room < device->processes || (!list && device->processes)) return TOO_SMALL;
    for (unsigned place = 0; place < device->processes; place++) list[place] = (process){ .pid = 1 };
    return SUCCESS;
}
int nvmlDeviceGetGraphicsRunningProcesses_v3(gpu *device, unsigned *found, process *list) {
    *found = device->graphics > 0;
    if (*found && !list) return TOO_SMALL;
    if (*found) list[0] = (process){ .pid = 1, .used = device->graphics << 20 };
    return SUCCESS;
}
int nvmlDeviceGetUUID(gpu *device, char *uuid, unsigned length) { snprintf(uuid, length, "GPU-%s-%d", device->name, (int)(device - gpus)); return SUCCESS; }
int nvmlDeviceGetTemperature(gpu *device, unsigned sensor, unsigned *celsius) { (void)sensor; *celsius = 30 + device->busy / 2; return SUCCESS; }
int nvmlDeviceGetMigMode(gpu *device, unsigned *current, unsigned *pending) {
    gpu *part;
    *current = *pending = device->mig_mode || nth(0, (int)(device - gpus), &part) == SUCCESS;
    return SUCCESS;
}
int nvmlDeviceGetMaxMigDeviceCount(gpu *device, unsigned *most) { (void)device; *most = 7; return SUCCESS; }
int nvmlDeviceGetMigDeviceHandleByIndex(gpu *device, unsigned index, gpu **part) { return nth(index, (int)(device - gpus), part); }
