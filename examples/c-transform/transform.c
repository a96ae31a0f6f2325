/* A transform library in C: "c.Upper" changes string values to upper case, drops empty strings, passes
 * tombstones, and rejects other values. Build it with
 *
 *     cc -std=c11 -shared -fPIC -I connector-api -o libc_transform.so examples/c-transform/transform.c
 *
 * and put it into a directory of plugin.path. docs/reference/plugin-abi.md leads to both layouts.
 * The daemon's batches are well-formed, so this reader checks no bounds. It assumes a little-endian machine.
 */
#include "connector.h"

#include <stdlib.h>
#include <string.h>

enum { CHANGED, UNCHANGED, DROPPED, FAILED };
enum { TAG_NULL = 0, TAG_STRING = 8, TAG_BYTES = 9 };

static const char NOT_A_STRING[] = "c.Upper takes only string values with a scalar key";

static int32_t text(levada_buffer *out, int32_t status, const char *words) {
    *out = (levada_buffer){(uint8_t *)words, strlen(words), NULL, NULL};
    return status;
}

static void release_bytes(void *owner, uint8_t *data, size_t len) {
    (void)data, (void)len;
    free(owner);
}

static uint32_t read_u32(const uint8_t **at) {
    uint32_t number;
    memcpy(&number, *at, 4);
    *at += 4;
    return number;
}

static void write_bytes(uint8_t **at, const void *bytes, size_t len) {
    memcpy(*at, bytes, len);
    *at += len;
}

static void write_u32(uint8_t **at, uint32_t number) { write_bytes(at, &number, 4); }

/* Skips a list whose items start with their length. */
static void skip_list(const uint8_t **at) {
    for (uint32_t count = read_u32(at); count > 0; count--) {
        uint32_t len = read_u32(at);
        *at += len;
    }
}

/* The tag of a record's value, or NULL if its key is an array, a map or a struct. */
static const uint8_t *find_value(const uint8_t *record, int is_sink) {
    static const uint8_t scalar_sizes[] = {0, 1, 1, 2, 4, 8, 4, 8};
    /* Length, topic, partition, timestamp, a sink's offset and timestamp type, and the key's schema. */
    const uint8_t *at = record + 4 + 4 + 4 + 8 + (is_sink ? 9 : 0) + 4;
    uint8_t tag = *at++;
    if (tag > TAG_BYTES) return NULL;
    uint32_t len = tag >= TAG_STRING ? read_u32(&at) : scalar_sizes[tag];
    return at + len + 4;
}

static int32_t upper_info(levada_buffer *out) {
    return text(out, LEVADA_OK, "{\"class\":\"c.Upper\",\"version\":\"1.0\",\"config\":[]}");
}

/* It has neither keys nor state. */
static int32_t upper_create(levada_slice config, void **transform, levada_buffer *out) {
    (void)config, (void)out;
    *transform = NULL;
    return LEVADA_OK;
}

static int32_t upper_apply(void *transform, levada_slice batch, levada_buffer *out) {
    (void)transform;
    int is_sink = batch.data[4] == 2;
    const uint8_t *at = batch.data + 8;
    skip_list(&at); /* topics */
    skip_list(&at); /* schemas */
    size_t tables_len = (size_t)(at - batch.data);
    uint32_t count = read_u32(&at), changed = 0;

    /* The outcomes come first, so the changed records are written behind the longest possible list, and moved later. */
    size_t outcomes_room = 4 + count * (13 + sizeof NOT_A_STRING);
    uint8_t *response = malloc(outcomes_room + batch.len);
    if (!response) return text(out, LEVADA_FATAL, "no memory");
    uint8_t *outcomes = response, *records = response + outcomes_room, *end = records;
    write_u32(&outcomes, count);
    write_bytes(&end, batch.data, tables_len);
    write_u32(&end, 0);

    for (uint32_t index = 0; index < count; index++) {
        const uint8_t *record = at, *value = find_value(record, is_sink);
        uint32_t record_len = read_u32(&at);
        at += record_len;
        if (value && *value == TAG_NULL) {
            *outcomes++ = UNCHANGED;
            continue;
        }
        if (!value || *value++ != TAG_STRING) {
            *outcomes++ = FAILED;
            write_u32(&outcomes, LEVADA_DATA);
            write_u32(&outcomes, sizeof NOT_A_STRING - 1);
            write_bytes(&outcomes, NOT_A_STRING, sizeof NOT_A_STRING - 1);
            write_u32(&outcomes, 0); /* no trace */
            continue;
        }
        uint32_t len = read_u32(&value);
        if (len == 0) {
            *outcomes++ = DROPPED;
            continue;
        }
        *outcomes++ = CHANGED;
        changed++;
        uint8_t *copy = end + (value - record);
        write_bytes(&end, record, 4 + (size_t)record_len);
        for (uint32_t i = 0; i < len; i++) {
            if (copy[i] >= 'a' && copy[i] <= 'z') copy[i] -= 'a' - 'A';
        }
    }

    memcpy(records + tables_len, &changed, 4);
    if (!is_sink) {
        write_u32(&end, 0); /* partitions */
        write_u32(&end, 0); /* checkpoints */
    }
    size_t records_len = (size_t)(end - records);
    memmove(outcomes, records, records_len);
    *out = (levada_buffer){response, (size_t)(outcomes - response) + records_len, response, release_bytes};
    return LEVADA_OK;
}

static void upper_release(void *transform) { (void)transform; }

static const levada_transform UPPER = {
    .struct_size = sizeof(levada_transform),
    .info = upper_info,
    .create = upper_create,
    .apply = upper_apply,
    .release = upper_release,
};

static const levada_transform *const TRANSFORMS[] = {&UPPER};

LEVADA_EXPORT const levada_transforms levada_transforms_entry = {
    .magic = LEVADA_MAGIC,
    .struct_size = sizeof(levada_transforms),
    .abi_major = LEVADA_ABI_MAJOR,
    .abi_minor = LEVADA_ABI_MINOR,
    .name = {(const uint8_t *)"c-transform", 11},
    .version = {(const uint8_t *)"1.0", 3},
    .transforms = TRANSFORMS,
    .transform_count = 1,
};
