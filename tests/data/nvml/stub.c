/* A stand-in for the parts of NVIDIA's libnvidia-ml.so.1 that peermon uses.
 *
 * $NVML_STUB names a file that describes the GPUs. It is read again for every reading. Its lines are:
 *     gpu NAME TOTAL_MIB USED_MIB BUSY PROCESSES MODE      MODE: 0 default, 2 prohibited, 3 exclusive; _ in NAME is a space
 *     mig NAME TOTAL_MIB USED_MIB BUSY PROCESSES MODE      an instance of the preceding GPU
 *     lost                                                 a GPU that fell off its bus
 *     broken                                               a GPU that returns "unknown error"
 *     driver VERSION
 *     mismatch, old, hang, slow or garbage                 a fault of the whole library
 * These lines modify the preceding GPU:
 *     process TYPE PID MIB NAME                            TYPE: C, G, C+G, or M for an MPS client
 *     graphics MIB                                         a graphics process
 *     reserved MIB                                         memory that the driver keeps
 *     field ID VALUE                                       a value for nvmlDeviceGetFieldValues
 *     heat CELSIUS LIMIT REASONS                           its temperature, slowdown threshold and throttle reasons
 *     unified                                              it has no memory of its own
 *     mig-mode                                             MIG is enabled
 * Each initialisation appends "opened" to $NVML_STUB.log.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { MOST = 64, NAMED_MAX = 16, FIELDS = 256, SUCCESS = 0, INVALID = 2, NOT_SUPPORTED = 3, NOT_FOUND = 6, TOO_SMALL = 7, NO_FUNCTION = 13, LOST = 15, MISMATCH = 18, UNKNOWN = 999 };

typedef struct { char type[4], name[96]; unsigned pid; unsigned long long mib; } named_process;
typedef struct { unsigned id, scope; long long time, latency; int type, result; unsigned long long value; } field;
typedef struct { char name[96]; named_process named[NAMED_MAX]; unsigned named_count, fields[FIELDS]; unsigned long long total, used, reserved, graphics; unsigned busy, processes, mode, celsius, limit, reasons; int error, parent, unified, mig_mode; } gpu;
typedef struct { unsigned version; unsigned long long total, reserved, free, used; } memory;
typedef struct { unsigned gpu, memory; } utilization;
typedef struct { unsigned pid; unsigned long long used; unsigned gpu_instance, compute_instance; } process;

static gpu gpus[MOST];
static int count, old, garbage, is_fresh;
static char driver[32] = "570.00";

static int load(void) {
    const char *path = getenv("NVML_STUB");
    char line[256], word[16];
    FILE *file = path ? fopen(path, "r") : NULL;
    if (!file) return 9;
    count = old = garbage = 0;
    while (fgets(line, sizeof line, file) && count < MOST) {
        gpu *new = &gpus[count];
        memset(new, 0, sizeof *new);
        new->parent = -1;
        if (!strcmp(line, "mismatch\n")) { fclose(file); return MISMATCH; }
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
            sscanf(line, "reserved %llu", &last->reserved);
            sscanf(line, "heat %u %u %u", &last->celsius, &last->limit, &last->reasons);
            unsigned id, value;
            if (sscanf(line, "field %u %u", &id, &value) == 2 && id < FIELDS) last->fields[id] = value;
            if (last->named_count < NAMED_MAX) {
                named_process *named = &last->named[last->named_count];
                last->named_count += sscanf(line, "process %3s %u %llu %95s", named->type, &named->pid, &named->mib, named->name) == 4;
            }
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
int nvmlInit_v2(void) {
    char log[512];
    const char *path = getenv("NVML_STUB");
    if (!path || access(path, R_OK)) return 9;
    snprintf(log, sizeof log, "%s.log", path);
    FILE *opened = fopen(log, "a");
    if (opened) { fputs("opened\n", opened); fclose(opened); }
    is_fresh = 1;
    return load();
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
    int result = is_fresh ? SUCCESS : load();
    is_fresh = 0;
    if (result != SUCCESS) return result;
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
    info->reserved = device->reserved << 20;
    info->free = info->total - info->used - info->reserved;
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
/* Lists `unnamed` copies of `template`, then the named processes whose type contains `type`. */
static int list_processes(gpu *device, char type, unsigned unnamed, process template, unsigned *found, process *list) {
    unsigned room = list ? *found : 0;
    for (*found = 0; *found < unnamed; ++*found) if (*found < room) list[*found] = template;
    for (named_process *named = device->named; named < device->named + device->named_count; named++) {
        if (!strchr(named->type, type)) continue;
        if (*found < room) list[*found] = (process){ .pid = named->pid, .used = named->mib << 20 };
        ++*found;
    }
    return *found > room ? TOO_SMALL : SUCCESS;
}
int nvmlDeviceGetComputeRunningProcesses_v3(gpu *device, unsigned *found, process *list) {
    return list_processes(device, 'C', device->processes, (process){ .pid = 1 }, found, list);
}
int nvmlDeviceGetGraphicsRunningProcesses_v3(gpu *device, unsigned *found, process *list) {
    return list_processes(device, 'G', device->graphics > 0, (process){ .pid = 2, .used = device->graphics << 20 }, found, list);
}
int nvmlDeviceGetMPSComputeRunningProcesses_v3(gpu *device, unsigned *found, process *list) {
    return list_processes(device, 'M', 0, (process){ 0 }, found, list);
}
int nvmlSystemGetProcessName(unsigned pid, char *name, unsigned length) {
    for (gpu *device = gpus; device < gpus + count; device++)
        for (named_process *named = device->named; named < device->named + device->named_count; named++)
            if (named->pid == pid) { snprintf(name, length, "%s", named->name); return SUCCESS; }
    return NOT_FOUND;
}
int nvmlDeviceGetFieldValues(gpu *device, int wanted, field *fields) {
    for (field *next = fields; next < fields + wanted; next++)
        *next = (field){ .id = next->id, .type = 1, .value = next->id < FIELDS ? device->fields[next->id] : 0 };
    return SUCCESS;
}
int nvmlDeviceGetUUID(gpu *device, char *uuid, unsigned length) { snprintf(uuid, length, "GPU-%s-%d", device->name, (int)(device - gpus)); return SUCCESS; }
int nvmlDeviceGetTemperature(gpu *device, unsigned sensor, unsigned *celsius) { (void)sensor; *celsius = device->celsius ? device->celsius : 30 + device->busy / 2; return SUCCESS; }
int nvmlDeviceGetTemperatureThreshold(gpu *device, unsigned kind, unsigned *celsius) { *celsius = device->limit; return kind == 1 ? SUCCESS : NOT_SUPPORTED; }
int nvmlDeviceGetCurrentClocksThrottleReasons(gpu *device, unsigned long long *reasons) { *reasons = device->reasons; return SUCCESS; }
int nvmlDeviceGetMigMode(gpu *device, unsigned *current, unsigned *pending) {
    gpu *part;
    *current = *pending = device->mig_mode || nth(0, (int)(device - gpus), &part) == SUCCESS;
    return SUCCESS;
}
int nvmlDeviceGetMaxMigDeviceCount(gpu *device, unsigned *most) { (void)device; *most = 7; return SUCCESS; }
int nvmlDeviceGetMigDeviceHandleByIndex(gpu *device, unsigned index, gpu **part) { return nth(index, (int)(device - gpus), part); }
