// The librdkafka client of the benchmarks. It sends the same load to any broker, and prints a line of numbers.
//
//   compare produce BROKERS TOPIC PARTITIONS SIZE RECORDS                  prints seconds
//   compare consume BROKERS TOPIC PARTITIONS SIZE RECORDS                  prints seconds, from the first record on
//   compare latency BROKERS TOPIC PARTITIONS SIZE RECORDS RATE LINGER_MS   prints p50 and p99 of the acks, in ms
//   compare commit  BROKERS TOPIC PARTITIONS SIZE                          see below
//   compare transactions BROKERS TOPIC PARTITIONS SIZE                     transactions.py describes it
//
// The mode commit keeps one idempotent producer connected, with linger.ms=0 and no consumer. For each line
// "RECORDS RATE" of its input it sends that load, and prints p50 and p99 of the acks in ms, and the seconds it took.
//
// The variable CLIENT_SETTINGS may hold further settings of librdkafka, as NAME=VALUE on one line each.
//
// It fails if a record is refused, or if the broker makes no progress for a minute.
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>

#define TIMEOUT_SECONDS 60

static const char *brokers, *topic;
static int partitions;
static size_t size;
static long records, acked;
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

static void set_from_environment(rd_kafka_conf_t *conf) {
    const char *variable = getenv("CLIENT_SETTINGS");
    char reason[512], *rest, *lines = strdup(variable ? variable : "");
    for (char *line = strtok_r(lines, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
        char *value = strchr(line, '=');
        if (!value) {
            fail("a line of CLIENT_SETTINGS has no =");
        }
        *value++ = 0;
        if (rd_kafka_conf_set(conf, line, value, reason, sizeof reason)) {
            fail(reason);
        }
    }
    free(lines);
}

// `settings` has names and values in turn, and ends with NULL.
static rd_kafka_t *new_client(rd_kafka_type_t type, const char *const *settings) {
    char reason[512];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    int refused = rd_kafka_conf_set(conf, "bootstrap.servers", brokers, reason, sizeof reason);
    for (; !refused && *settings; settings += 2) {
        refused = rd_kafka_conf_set(conf, settings[0], settings[1], reason, sizeof reason);
    }
    set_from_environment(conf);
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

static Producer new_producer(const char *linger_ms, int is_for_commits) {
    const char *settings[] = {"acks", "all", "linger.ms", linger_ms, "batch.num.messages", "10000",
                              "batch.size", "1000000", "queue.buffering.max.messages", "1000000",
                              "queue.buffering.max.kbytes", "262144", "message.timeout.ms", "60000",
                              // The other modes' list ends here. Nagle's algorithm would hold back small requests.
                              is_for_commits ? "enable.idempotence" : NULL, "true",
                              "socket.nagle.disable", "true", NULL};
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
    if (!rd_kafka_produce(producer->topic, partition, RD_KAFKA_MSG_F_COPY, producer->value, size, NULL, 0, NULL)) {
        return 1;
    }
    if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) {
        fail(rd_kafka_err2str(rd_kafka_last_error()));
    }
    return 0;
}

// Sends all records, `rate` a second or with 0 as fast as possible. Returns the seconds until the last acknowledgement.
static double produce(double rate, const char *linger_ms) {
    Producer producer = new_producer(linger_ms, 0);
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

static double consume(void) {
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

// Blocks for delivery reports on its own thread, so that each is timed when it arrives.
static void *await_acks(void *client) {
    while (acked < records) {
        rd_kafka_poll(client, 10);
    }
    return NULL;
}

static void sleep_until(double due) {
    struct timespec time = {(time_t)due, (long)((due - (double)(time_t)due) * 1e9)};
    while (seconds() < due) {
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL);
    }
}

static void commit(void) {
    Producer producer = new_producer("0", 1);
    // By default the kernel may end a sleep 0.05 ms late.
    prctl(PR_SET_TIMERSLACK, 1UL);
    double rate;
    for (int fields; (fields = scanf("%ld %lf", &records, &rate)) != EOF;) {
        if (fields != 2 || records < 1 || !(rate > 0)) {
            fail("a line of the input must be RECORDS RATE, both above 0");
        }
        pthread_t receiver;
        acked = 0;
        latencies = calloc((size_t)records, sizeof *latencies);
        if (!latencies || pthread_create(&receiver, NULL, await_acks, producer.client)) {
            fail("there is no memory for this load");
        }
        // The first record waits one interval too, so that it does not pay for the start of the thread.
        double began = seconds();
        for (long sent = 0; sent < records; sent++) {
            double due = began + (double)(sent + 1) / rate;
            sleep_until(due);
            while (!enqueue(&producer, sent, due)) {
                pause_for(0.001);
            }
        }
        pthread_join(receiver, NULL);
        double took = seconds() - began;
        print_percentiles();
        printf(" %f\n", took);
        fflush(stdout);
        free(latencies);
    }
}

static void check(rd_kafka_error_t *error) {
    if (error) {
        fail(rd_kafka_error_string(error));
    }
}

static void transactions(void) {
    Producer producer = new_producer("0", 1);
    check(rd_kafka_init_transactions(producer.client, TIMEOUT_SECONDS * 1000));
    prctl(PR_SET_TIMERSLACK, 1UL);
    for (double duration, rate; scanf("%lf %lf", &duration, &rate) == 2;) {
        double began = seconds(), *all = NULL;
        for (records = 0; seconds() < began + duration; records++) {
            sleep_until(rate > 0 ? began + (double)(records + 1) / rate : 0);
            double start = seconds();
            check(rd_kafka_begin_transaction(producer.client));
            if (!enqueue(&producer, records, start) || !(all = realloc(all, (size_t)(records + 1) * sizeof *all))) {
                fail("there is no memory for this load");
            }
            check(rd_kafka_commit_transaction(producer.client, TIMEOUT_SECONDS * 1000));
            all[records] = seconds() - start;
        }
        double took = seconds() - began;
        latencies = all;
        print_percentiles();
        printf(" %f\n", (double)records / took);
        fflush(stdout);
        free(latencies);
        latencies = NULL;
    }
}

int main(int argc, char **argv) {
    const char *usage = "the first lines of compare.c list the arguments";
    if (argc < 6) {
        fail(usage);
    }
    brokers = argv[2];
    topic = argv[3];
    partitions = atoi(argv[4]);
    size = (size_t)atol(argv[5]);
    records = argc > 6 ? atol(argv[6]) : 0;
    if (partitions < 1 || size < sizeof(double) || (argc > 6 && records < 2)) {
        fail(usage);
    } else if (argc == 6 && strcmp(argv[1], "commit") == 0) {
        commit();
    } else if (argc == 6 && strcmp(argv[1], "transactions") == 0) {
        transactions();
    } else if (argc == 7 && strcmp(argv[1], "produce") == 0) {
        printf("%f\n", produce(0, "5"));
    } else if (argc == 7 && strcmp(argv[1], "consume") == 0) {
        printf("%f\n", consume());
    } else if (argc == 9 && strcmp(argv[1], "latency") == 0) {
        latency(atof(argv[7]), argv[8]);
    } else {
        fail(usage);
    }
    return 0;
}
