// The librdkafka client of the benchmarks. It sends the same load to any broker, and prints a line of numbers.
//
//   compare produce BROKERS TOPIC PARTITIONS SIZE RECORDS [RATE]           prints seconds
//   compare keyed   BROKERS TOPIC PARTITIONS SIZE RECORDS                  the same, and each key occurs twice
//   compare consume BROKERS TOPIC PARTITIONS SIZE RECORDS [RATE]           prints seconds, from the first record on
//   compare latency BROKERS TOPIC PARTITIONS SIZE RECORDS RATE LINGER_MS   prints p50 and p99 of the acks, in ms
//
// It fails if a record is refused, or if the broker makes no progress for a minute.
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define TIMEOUT_SECONDS 60

static const char *brokers, *topic;
static int partitions;
static size_t size;
static long records, acked;
static int has_keys;
// One entry for each record of a latency run; NULL otherwise.
static double *latencies;
static atomic_bool is_over;

static void fail(const char *reason) {
    fprintf(stderr, "compare: %s\n", reason);
    exit(1);
}

static double seconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void pause_for(double duration) {
    struct timespec time = {(time_t)duration, (long)((duration - (double)(time_t)duration) * 1e9)};
    nanosleep(&time, NULL);
}

static void delivered(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    (void)client;
    (void)opaque;
    if (message->err) {
        fail(rd_kafka_err2str(message->err));
    }
    if (latencies) {
        double due;
        memcpy(&due, message->payload, sizeof due);
        latencies[acked] = seconds() - due;
    }
    acked++;
}

// `settings` has names and values in turn, and ends with NULL.
static rd_kafka_t *new_client(rd_kafka_type_t type, const char *const *settings) {
    char reason[512];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    int refused = rd_kafka_conf_set(conf, "bootstrap.servers", brokers, reason, sizeof reason);
    for (; !refused && *settings; settings += 2) {
        refused = rd_kafka_conf_set(conf, settings[0], settings[1], reason, sizeof reason);
    }
    if (type == RD_KAFKA_PRODUCER) {
        rd_kafka_conf_set_dr_msg_cb(conf, delivered);
    }
    rd_kafka_t *client = refused ? NULL : rd_kafka_new(type, conf, reason, sizeof reason);
    if (!client) {
        fail(reason);
    }
    return client;
}

static rd_kafka_t *new_consumer(int64_t offset, const char *const *settings) {
    rd_kafka_t *client = new_client(RD_KAFKA_CONSUMER, settings);
    rd_kafka_poll_set_consumer(client);
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(partitions);
    for (int partition = 0; partition < partitions; partition++) {
        rd_kafka_topic_partition_list_add(list, topic, partition)->offset = offset;
    }
    rd_kafka_assign(client, list);
    rd_kafka_topic_partition_list_destroy(list);
    return client;
}

typedef struct {
    rd_kafka_t *client;
    rd_kafka_topic_t *topic;
    char *value;
} Producer;

static Producer new_producer(const char *linger_ms) {
    const char *settings[] = {"acks", "all", "linger.ms", linger_ms, "batch.num.messages", "10000",
                              "batch.size", "1000000", "queue.buffering.max.messages", "1000000",
                              "queue.buffering.max.kbytes", "262144", "message.timeout.ms", "60000", NULL};
    rd_kafka_t *client = new_client(RD_KAFKA_PRODUCER, settings);
    rd_kafka_topic_t *handle = rd_kafka_topic_new(client, topic, NULL);
    const struct rd_kafka_metadata *metadata;
    char *value = malloc(size);
    if (!value || rd_kafka_metadata(client, 0, handle, &metadata, TIMEOUT_SECONDS * 1000)) {
        fail("the broker sends no metadata");
    }
    for (size_t at = 0; at < size; at++) {
        value[at] = (char)(rand() >> 7);
    }
    return (Producer){client, handle, value};
}

// Queues a record that carries the time at which it was due. Returns 0 if the client's queue is full.
static int enqueue(const Producer *producer, long nth, double due) {
    memcpy(producer->value, &due, sizeof due);
    int partition = (int)(nth % partitions);
    long number = nth / partitions / 2, *key = has_keys ? &number : NULL;
    size_t key_size = has_keys ? sizeof number : 0;
    if (!rd_kafka_produce(producer->topic, partition, RD_KAFKA_MSG_F_COPY, producer->value, size, key, key_size, NULL)) {
        return 1;
    }
    if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) {
        fail(rd_kafka_err2str(rd_kafka_last_error()));
    }
    return 0;
}

// Sends all records, `rate` a second or with 0 as fast as possible. Returns the seconds until the last acknowledgement.
static double produce(double rate, const char *linger_ms) {
    Producer producer = new_producer(linger_ms);
    rd_kafka_t *client = producer.client;
    double began = seconds();
    for (long sent = 0; sent < records; sent++) {
        // Latency counts from when a record is due, so a client that falls behind hides no stall.
        double due = rate > 0 ? began + (double)sent / rate : 0, wait;
        while (rate > 0 && (wait = due - seconds()) > 0) {
            rd_kafka_poll(client, 0);
            if (wait > 0.0003) {
                pause_for(0.0002);
            }
        }
        while (!enqueue(&producer, sent, due)) {
            rd_kafka_poll(client, 5);
        }
        if (sent % 256 == 0) {
            rd_kafka_poll(client, 0);
        }
    }
    rd_kafka_flush(client, TIMEOUT_SECONDS * 1000);
    if (acked != records) {
        fail("some records were not acknowledged");
    }
    return seconds() - began;
}

// Reads all records, `rate` a second or with 0 as fast as possible.
static double consume(double rate) {
    const char *settings[] = {"group.id", "compare", "enable.auto.commit", "false",
                              "fetch.message.max.bytes", "10485760", "queued.max.messages.kbytes", "262144", NULL};
    rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(new_consumer(RD_KAFKA_OFFSET_BEGINNING, settings));
    rd_kafka_message_t *messages[1000];
    double first = 0, last = seconds();
    for (long count = 0; count < records;) {
        ssize_t received = rd_kafka_consume_batch_queue(queue, 200, messages, 1000);
        for (ssize_t at = 0; at < received; at++) {
            if (!messages[at]->err) {
                last = seconds();
                first = count++ == 0 ? last : first;
            }
            rd_kafka_message_destroy(messages[at]);
        }
        if (seconds() - last > TIMEOUT_SECONDS) {
            fail("the broker sends no more records");
        }
        double early = rate > 0 && count > 0 ? first + (double)count / rate - seconds() : 0;
        if (early > 0) {
            pause_for(early);
        }
    }
    return last - first;
}

// Reads the end of the topic during a latency run, so that the broker also wakes a consumer for each batch.
static void *follow(void *unused) {
    const char *settings[] = {"group.id", "compare", "enable.auto.commit", "false", "fetch.wait.max.ms", "100", NULL};
    rd_kafka_t *client = new_consumer(RD_KAFKA_OFFSET_END, settings);
    while (!is_over) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(client, 100);
        if (message) {
            rd_kafka_message_destroy(message);
        }
    }
    return unused;
}

static int ascending(const void *left, const void *right) {
    double a = *(const double *)left, b = *(const double *)right;
    return (a > b) - (a < b);
}

static void print_percentiles(void) {
    qsort(latencies, (size_t)records, sizeof *latencies, ascending);
    printf("%f %f", latencies[records / 2] * 1e3, latencies[records * 99 / 100] * 1e3);
}

static void latency(double rate, const char *linger_ms) {
    pthread_t follower;
    latencies = calloc((size_t)records, sizeof *latencies);
    if (!latencies || pthread_create(&follower, NULL, follow, NULL)) {
        fail("the consumer does not start");
    }
    // The consumer connects first.
    pause_for(2);
    produce(rate, linger_ms);
    is_over = 1;
    pthread_join(follower, NULL);
    print_percentiles();
    printf("\n");
}

int main(int argc, char **argv) {
    const char *usage = "the first lines of compare.c list the arguments";
    if (argc < 7) {
        fail(usage);
    }
    brokers = argv[2];
    topic = argv[3];
    partitions = atoi(argv[4]);
    size = (size_t)atol(argv[5]);
    records = atol(argv[6]);
    has_keys = strcmp(argv[1], "keyed") == 0;
    double rate = argc > 7 ? atof(argv[7]) : 0;
    if (partitions < 1 || size < sizeof(double) || records < 2) {
        fail(usage);
    } else if (argc <= 8 && (has_keys || strcmp(argv[1], "produce") == 0)) {
        printf("%f\n", produce(rate, "5"));
    } else if (argc <= 8 && strcmp(argv[1], "consume") == 0) {
        printf("%f\n", consume(rate));
    } else if (argc == 9 && strcmp(argv[1], "latency") == 0) {
        latency(rate, argv[8]);
    } else {
        fail(usage);
    }
    return 0;
}
