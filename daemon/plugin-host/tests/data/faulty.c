/* Three sources that produce nothing and misbehave in poll while the file of their key `trigger` exists:
 * c.Segfault writes through a null pointer, c.Hang never returns, and c.Leak allocates 512 MiB.
 * Each also opens the check of a verification, and misbehaves when that is asked for its tables. */
#define _POSIX_C_SOURCE 200809L
#include "connector.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

/* A connector or a task. */
typedef struct {
    void (*fault)(void);
    const levada_source_context *context;
    char text[4096]; /* a connector's task configurations, or a task's trigger */
} instance;

static void segfault(void) {
    fputs("about to write through a null pointer\n", stderr);
    int *volatile nowhere = NULL;
    *nowhere = 1;
}

static void hang(void) {
    fputs("waiting for a lock", stderr);
    for (;;) pause();
}

static void leak(void) {
    static void *volatile last;
    fputs("filling a cache\n", stderr);
    for (int megabytes = 0; megabytes < 512; megabytes++) {
        last = malloc(1 << 20);
        if (last) memset(last, 1, 1 << 20);
        nanosleep(&(struct timespec){0, 2000000}, NULL);
    }
    for (;;) pause();
}

static int32_t respond(levada_buffer *out, const char *text) {
    *out = (levada_buffer){(uint8_t *)text, strlen(text), NULL, NULL};
    return LEVADA_OK;
}

static int32_t create(void **created, void (*fault)(void)) {
    instance *self = *created = calloc(1, sizeof(instance));
    if (!self) return LEVADA_FATAL;
    self->fault = fault;
    return LEVADA_OK;
}

static int32_t connector_start(void *self, levada_slice name, levada_slice config, levada_buffer *out) {
    (void)name, (void)out;
    snprintf(((instance *)self)->text, sizeof ((instance *)self)->text, "[%.*s]", (int)config.len, (const char *)config.data);
    return LEVADA_OK;
}

static int32_t task_configs(void *self, uint32_t max_tasks, levada_buffer *out) {
    (void)max_tasks;
    return respond(out, ((instance *)self)->text);
}

static int32_t create_task(void *self, void **task, levada_buffer *out) {
    (void)out;
    return create(task, ((instance *)self)->fault);
}

static int32_t task_start(void *self, const levada_source_context *context, levada_slice config, levada_buffer *out) {
    (void)out;
    instance *task = self;
    task->context = context;
    char *json = strndup((const char *)config.data, config.len), *key = json ? strstr(json, "\"trigger\":") : NULL;
    int found = key && sscanf(key, "\"trigger\":\"%4095[^\"]", task->text) == 1;
    free(json);
    return found ? LEVADA_OK : LEVADA_CONFIG;
}

static int32_t task_poll(void *self, uint64_t max_wait_ms, levada_buffer *out) {
    (void)out;
    instance *task = self;
    if (access(task->text, F_OK) == 0) task->fault();
    task->context->wait(task->context->handle, max_wait_ms < 50 ? max_wait_ms : 50);
    return LEVADA_OK;
}

static int is_named(levada_slice name, const char *text) {
    return name.len == strlen(text) && memcmp(name.data, text, name.len) == 0;
}

static int32_t extension(void *self, levada_slice name, levada_slice request, int32_t *supported, levada_buffer *out) {
    (void)request;
    if (is_named(name, "verify.tables")) ((instance *)self)->fault();
    *supported = is_named(name, "verify.open");
    return *supported ? respond(out, "{}") : LEVADA_OK;
}

static int32_t stop(void *self, levada_buffer *out) {
    (void)self, (void)out;
    return LEVADA_OK;
}

static void release(void *self) {
    const levada_source_context *context = ((instance *)self)->context;
    if (context) context->release(context->handle);
    free(self);
}

static const levada_source_task tasks = {
    .struct_size = sizeof(levada_source_task), .start = task_start, .poll = task_poll, .stop = stop, .release = release,
};

#define SOURCE(fault, class)                                                                                      \
    static int32_t fault##_info(levada_buffer *out) {                                                             \
        return respond(out, "{\"class\":\"" class "\",\"version\":\"1\",\"config\":[{\"name\":\"trigger\"}]}");   \
    }                                                                                                             \
    static int32_t fault##_create(void **created, levada_buffer *out) {                                           \
        (void)out;                                                                                                \
        return create(created, fault);                                                                            \
    }                                                                                                             \
    static const levada_connector fault##_source = {                                                              \
        .struct_size = sizeof(levada_connector), .kind = LEVADA_SOURCE, .source_task = &tasks,                    \
        .info = fault##_info, .create = fault##_create, .start = connector_start, .task_configs = task_configs,   \
        .create_task = create_task, .stop = stop, .release = release, .extension = extension,                     \
    };

SOURCE(segfault, "c.Segfault")
SOURCE(hang, "c.Hang")
SOURCE(leak, "c.Leak")

static const levada_connector *const connectors[] = {&segfault_source, &hang_source, &leak_source};

LEVADA_EXPORT const levada_plugin levada_plugin_entry = {
    .magic = LEVADA_MAGIC,
    .struct_size = sizeof(levada_plugin),
    .abi_major = LEVADA_ABI_MAJOR,
    .abi_minor = LEVADA_ABI_MINOR,
    .name = {(const uint8_t *)"faulty", 6},
    .version = {(const uint8_t *)"1", 1},
    .connectors = connectors,
    .connector_count = 3,
};
