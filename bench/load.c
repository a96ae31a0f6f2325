/* load: a small librdkafka driver for the benches.
 *   load produce BOOTSTRAP TOPIC PARTITIONS RECORDS SIZE [property=value...]
 *   load consume BOOTSTRAP TOPIC PARTITIONS RECORDS SIZE [property=value...]
 *   load transact BOOTSTRAP TOPIC PARTITIONS RECORDS SIZE transactional.id=ID [property=value...]
 * Prints one JSON line: records, bytes, wall seconds, CPU seconds of this process. Values are words in random order, the
 * same in every run; partitions take turns by the hundred. Produce counts acknowledged records only, and fails on any error.
 * Transact commits transactions of 100 records one after the other. Each writes to all partitions. It also prints the
 * median and the 99th percentile of the time from a transaction's begin to the answer to its commit. */
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>

#define BATCH 2000
#define POOL 512
#define TRANSACTION 100

static const char *bootstrap, *topic_name;
static long partitions, records, size;
static atomic_long acknowledged, refused;
static atomic_int finished;

static void die(const char *what) {
  fprintf(stderr, "load: %s\n", what);
  exit(1);
}

static double wall(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec + now.tv_nsec / 1e9;
}

static double cpu(void) {
  struct rusage used;
  getrusage(RUSAGE_SELF, &used);
  return used.ru_utime.tv_sec + used.ru_stime.tv_sec + (used.ru_utime.tv_usec + used.ru_stime.tv_usec) / 1e6;
}

/* `more` is further members of the JSON object, each with a comma in front. */
static void report(const char *verb, long count, double seconds, double cpu_seconds, const char *more) {
  printf("{\"verb\": \"%s\", \"records\": %ld, \"bytes\": %ld, \"seconds\": %.4f, \"client_cpu_s\": %.3f%s}\n", verb, count, count * size,
         seconds, cpu_seconds, more);
}

static rd_kafka_t *client(rd_kafka_type_t type, rd_kafka_conf_t *conf, int count, char **properties) {
  char error[512];
  if (rd_kafka_conf_set(conf, "bootstrap.servers", bootstrap, error, sizeof error) != RD_KAFKA_CONF_OK) die(error);
  for (int i = 0; i < count; i++) {
    char *value = strchr(properties[i], '=');
    if (!value) die("a property needs the form name=value");
    *value = 0;
    if (rd_kafka_conf_set(conf, properties[i], value + 1, error, sizeof error) != RD_KAFKA_CONF_OK) die(error);
    *value = '=';
  }
  rd_kafka_t *handle = rd_kafka_new(type, conf, error, sizeof error);
  if (!handle) die(error);
  return handle;
}

static void delivered(rd_kafka_t *handle, const rd_kafka_message_t *message, void *opaque) {
  (void)handle, (void)opaque;
  if (!message->err) {
    atomic_fetch_add(&acknowledged, 1);
  } else if (atomic_fetch_add(&refused, 1) == 0) {
    fprintf(stderr, "load: %s\n", rd_kafka_err2str(message->err));
  }
}

static void *poll_forever(void *handle) {
  while (!atomic_load(&finished)) rd_kafka_poll(handle, 100);
  return NULL;
}

/* POOL values of `size` bytes each, made of a few words. */
static char *values(void) {
  static const char *words[] = {"order ", "shipped ", "pending ", "customer ", "4711 ", "amount ", "17.90 ", "EUR ", "item ", "0x5f3c "};
  char *pool = malloc((size_t)POOL * size + 16);
  if (!pool) die("out of memory");
  srand(20261123);
  for (long at = 0; at < POOL * size;) {
    const char *word = words[rand() % 10];
    long left = POOL * size - at, length = (long)strlen(word);
    memcpy(pool + at, word, length < left ? length : left);
    at += length;
  }
  return pool;
}

static void produce(int count, char **properties) {
  rd_kafka_conf_t *conf = rd_kafka_conf_new();
  rd_kafka_conf_set_dr_msg_cb(conf, delivered);
  rd_kafka_t *handle = client(RD_KAFKA_PRODUCER, conf, count, properties);
  rd_kafka_topic_t *topic = rd_kafka_topic_new(handle, topic_name, NULL);
  const struct rd_kafka_metadata *metadata;
  if (rd_kafka_metadata(handle, 0, topic, &metadata, 20000)) die("no metadata");
  rd_kafka_metadata_destroy(metadata);
  char *pool = values();
  pthread_t poller;
  pthread_create(&poller, NULL, poll_forever, handle);
  double start = wall(), used = cpu();
  for (long i = 0; i < records; i++) {
    while (rd_kafka_produce(topic, (int32_t)(i / 100 % partitions), RD_KAFKA_MSG_F_COPY, pool + i % POOL * size, (size_t)size, NULL, 0,
                            NULL) == -1) {
      if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) die(rd_kafka_err2str(rd_kafka_last_error()));
      nanosleep(&(struct timespec){0, 300000}, NULL);
    }
  }
  if (rd_kafka_flush(handle, 120000)) die("flush timed out");
  double seconds = wall() - start;
  used = cpu() - used;
  atomic_store(&finished, 1);
  pthread_join(poller, NULL);
  if (atomic_load(&refused) || atomic_load(&acknowledged) != records) die("not every record was acknowledged");
  report("produce", records, seconds, used, "");
  rd_kafka_topic_destroy(topic);
  rd_kafka_destroy(handle);
}

static void check(rd_kafka_error_t *error) {
  if (error) die(rd_kafka_error_string(error));
}

static int ascending(const void *a, const void *b) {
  return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static void transact(int count, char **properties) {
  if (records % TRANSACTION) die("records is a multiple of 100");
  rd_kafka_t *handle = client(RD_KAFKA_PRODUCER, rd_kafka_conf_new(), count, properties);
  rd_kafka_topic_t *topic = rd_kafka_topic_new(handle, topic_name, NULL);
  check(rd_kafka_init_transactions(handle, 60000));
  const struct rd_kafka_metadata *metadata;
  if (rd_kafka_metadata(handle, 0, topic, &metadata, 20000)) die("no metadata");
  rd_kafka_metadata_destroy(metadata);
  long transactions = records / TRANSACTION;
  char *pool = values();
  double *took = malloc(transactions * sizeof *took);
  if (!took) die("out of memory");
  double start = wall(), used = cpu();
  for (long t = 0; t < transactions; t++) {
    double begun = wall();
    check(rd_kafka_begin_transaction(handle));
    for (long i = t * TRANSACTION; i < (t + 1) * TRANSACTION; i++) {
      if (rd_kafka_produce(topic, (int32_t)(i % partitions), RD_KAFKA_MSG_F_COPY, pool + i % POOL * size, (size_t)size, NULL, 0, NULL) == -1) {
        die(rd_kafka_err2str(rd_kafka_last_error()));
      }
    }
    check(rd_kafka_commit_transaction(handle, 60000)); /* fails if a record was refused */
    took[t] = wall() - begun;
  }
  double seconds = wall() - start;
  used = cpu() - used;
  qsort(took, transactions, sizeof *took, ascending);
  char more[96];
  snprintf(more, sizeof more, ", \"p50_ms\": %.3f, \"p99_ms\": %.3f", took[transactions / 2] * 1e3, took[transactions * 99 / 100] * 1e3);
  report("transact", records, seconds, used, more);
  rd_kafka_topic_destroy(topic);
  rd_kafka_destroy(handle);
}

static void consume(int count, char **properties) {
  rd_kafka_t *handle = client(RD_KAFKA_CONSUMER, rd_kafka_conf_new(), count, properties);
  rd_kafka_topic_t *topic = rd_kafka_topic_new(handle, topic_name, NULL);
  rd_kafka_queue_t *queue = rd_kafka_queue_new(handle);
  static rd_kafka_message_t *batch[BATCH];
  double start = wall(), used = cpu();
  for (int32_t p = 0; p < partitions; p++) {
    if (rd_kafka_consume_start_queue(topic, p, RD_KAFKA_OFFSET_BEGINNING, queue)) die("cannot start");
  }
  long seen = 0;
  while (seen < records) {
    ssize_t got = rd_kafka_consume_batch_queue(queue, 20000, batch, records - seen < BATCH ? (size_t)(records - seen) : BATCH);
    if (got <= 0) die("no more records came");
    for (ssize_t i = 0; i < got; i++) {
      if (!batch[i]->err) seen++;
      rd_kafka_message_destroy(batch[i]);
    }
  }
  report("consume", seen, wall() - start, cpu() - used, "");
  for (int32_t p = 0; p < partitions; p++) rd_kafka_consume_stop(topic, p);
  rd_kafka_queue_destroy(queue);
  rd_kafka_topic_destroy(topic);
  rd_kafka_destroy(handle);
}

int main(int argc, char **argv) {
  if (argc < 7) die("load produce|consume|transact BOOTSTRAP TOPIC PARTITIONS RECORDS SIZE [property=value...]");
  bootstrap = argv[2];
  topic_name = argv[3];
  partitions = atol(argv[4]);
  records = atol(argv[5]);
  size = atol(argv[6]);
  if (partitions < 1 || records < 1 || size < 1) die("partitions, records and size are positive numbers");
  if (!strcmp(argv[1], "produce")) {
    produce(argc - 7, argv + 7);
  } else if (!strcmp(argv[1], "consume")) {
    consume(argc - 7, argv + 7);
  } else if (!strcmp(argv[1], "transact")) {
    transact(argc - 7, argv + 7);
  } else {
    die("produce, consume or transact");
  }
  return 0;
}
