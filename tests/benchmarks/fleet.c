// Many small clients of librdkafka in one process, at a fixed rate: the load of a company's services.
//
//   fleet BOOTSTRAP TOPIC PRODUCERS RECORDS_PER_SECOND BYTES LINGER_MS CONSUMERS WARMUP_S SECONDS
//
// Prints "begin" and "end" around the measured window, then one line of JSON. A rate of 0 means as
// fast as possible. Latency runs from when a record was due until a consumer of the group has it;
// without consumers, until its acknowledgement.
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static constexpr int SAMPLES = 40'000'000;
static const char *bootstrap, *topic;
static int consumers;
static atomic_long begin_us, end_us, counted, failed, assigned;
static atomic_int stop;
static int *samples;

static long now_us(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000000L + t.tv_nsec / 1000;
}

static void sample(const void *value) {
    long due;
    memcpy(&due, value, sizeof due);
    if (due < begin_us || due >= end_us) return;
    long n = counted++;
    if (n < SAMPLES) samples[n] = now_us() - due;
}

static void delivered(rd_kafka_t *k, const rd_kafka_message_t *m, void *o) {
    if (m->err) failed++;
    else if (!consumers) sample(m->payload);
}

static void rebalanced(rd_kafka_t *k, rd_kafka_resp_err_t e, rd_kafka_topic_partition_list_t *l, void *o) {
    int gets = e == RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS;
    rd_kafka_assign(k, gets ? l : nullptr);
    assigned += gets ? 1 : -1;
}

static rd_kafka_t *client(rd_kafka_type_t type, const char **settings) {
    char why[256];
    rd_kafka_conf_t *c = rd_kafka_conf_new();
    rd_kafka_conf_set(c, "bootstrap.servers", bootstrap, why, sizeof why);
    rd_kafka_conf_set(c, "socket.nagle.disable", "true", why, sizeof why);
    for (; *settings; settings += 2)
        if (rd_kafka_conf_set(c, settings[0], settings[1], why, sizeof why)) { fputs(why, stderr); exit(2); }
    if (type == RD_KAFKA_PRODUCER) rd_kafka_conf_set_dr_msg_cb(c, delivered);
    else rd_kafka_conf_set_rebalance_cb(c, rebalanced);
    return rd_kafka_new(type, c, why, sizeof why);
}

static void *consume(void *) {
    rd_kafka_t *k = client(RD_KAFKA_CONSUMER, (const char *[]){"group.id", topic, "auto.offset.reset", "earliest", nullptr});
    rd_kafka_poll_set_consumer(k);
    rd_kafka_topic_partition_list_t *l = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(l, topic, -1);
    rd_kafka_subscribe(k, l);
    while (!stop) {
        rd_kafka_message_t *m = rd_kafka_consumer_poll(k, 100);
        if (!m) continue;
        if (!m->err) sample(m->payload);
        rd_kafka_message_destroy(m);
    }
    rd_kafka_consumer_close(k);
    return nullptr;
}

static int ascending(const void *a, const void *b) { return *(const int *)a - *(const int *)b; }

int main(int argc, char **argv) {
    if (argc != 10) return 2;
    bootstrap = argv[1], topic = argv[2], consumers = atoi(argv[7]);
    int producers = atoi(argv[3]), rate = atoi(argv[4]), bytes = atoi(argv[5]), warmup = atoi(argv[8]), seconds = atoi(argv[9]);
    samples = malloc(sizeof(int) * SAMPLES);
    pthread_t threads[consumers + 1];
    for (int i = 0; i < consumers; i++) pthread_create(&threads[i], nullptr, consume, nullptr);
    rd_kafka_t *p[producers];
    for (int i = 0; i < producers; i++)
        p[i] = client(RD_KAFKA_PRODUCER, (const char *[]){"enable.idempotence", "true", "linger.ms", argv[6], "queue.buffering.max.kbytes", "32768", nullptr});
    for (int i = 0; i < 600 && assigned < consumers; i++) usleep(100000);
    char *value = malloc(bytes);
    for (int i = 0; i < bytes; i++) value[i] = rand();
    long start = now_us();
    begin_us = start + warmup * 1000000L;
    end_us = begin_us + seconds * 1000000L;
    int begun = 0;
    long sent = 0;
    for (;; sent++) {
        long now = now_us(), due = rate ? start + sent * 1000000 / rate : now;
        if (!begun && now >= begin_us) begun = 1, puts("begin"), fflush(stdout);
        if (now >= end_us) break;
        if (due > now) usleep(due - now);
        memcpy(value, &due, sizeof due);
        rd_kafka_t *k = p[sent % producers];
        unsigned key = rand();
        while (rd_kafka_producev(k, RD_KAFKA_V_TOPIC(topic), RD_KAFKA_V_KEY(&key, sizeof key), RD_KAFKA_V_VALUE(value, bytes),
                                 RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY), RD_KAFKA_V_END) == RD_KAFKA_RESP_ERR__QUEUE_FULL)
            rd_kafka_poll(k, 1);
        rd_kafka_poll(k, 0);
    }
    puts("end"), fflush(stdout);
    for (int i = 0; i < producers; i++) rd_kafka_flush(p[i], 20000);
    if (consumers) sleep(2);
    stop = 1;
    for (int i = 0; i < consumers; i++) pthread_join(threads[i], nullptr);
    long n = counted < SAMPLES ? counted : SAMPLES;
    qsort(samples, n, sizeof(int), ascending);
    printf("{\"sent\": %ld, \"records\": %ld, \"failed\": %ld, \"p50_ms\": %.1f, \"p99_ms\": %.1f}\n", sent, (long)counted, (long)failed, samples[n / 2] / 1e3, samples[n * 99 / 100] / 1e3);
    fflush(stdout), _exit(0);
}
