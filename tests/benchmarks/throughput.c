// Produces or consumes records of 1 KiB with librdkafka, and prints the seconds that took.
//
//   throughput produce|consume BOOTSTRAP TOPIC COUNT

#include <librdkafka/rdkafka.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static char error[512];

static void fail(const char *why) {
    fprintf(stderr, "throughput: %s\n", why);
    exit(1);
}

static void set(rd_kafka_conf_t *config, const char *name, const char *value) {
    if (rd_kafka_conf_set(config, name, value, error, sizeof error)) fail(error);
}

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void check_delivery(rd_kafka_t *client, const rd_kafka_message_t *record, void *opaque) {
    if (record->err) fail(rd_kafka_err2str(record->err));
}

static void produce(rd_kafka_t *client, rd_kafka_topic_t *topic, long count) {
    static char value[1024];
    for (size_t at = 0; at < sizeof value; at++) value[at] = rand();
    while (count > 0) {
        if (rd_kafka_produce(topic, 0, 0, value, sizeof value, nullptr, 0, nullptr) == 0)
            count--;
        else if (rd_kafka_last_error() == RD_KAFKA_RESP_ERR__QUEUE_FULL)
            rd_kafka_poll(client, 1);
        else
            fail(rd_kafka_err2str(rd_kafka_last_error()));
    }
    if (rd_kafka_flush(client, 60000)) fail("records are unacknowledged after a minute");
}

static void count_record(rd_kafka_message_t *record, void *left) {
    if (record->err) fail(rd_kafka_err2str(record->err));
    --*(long *)left;
}

static void consume(rd_kafka_topic_t *topic, long count) {
    rd_kafka_consume_start(topic, 0, 0);
    while (count > 0) rd_kafka_consume_callback(topic, 0, 100, count_record, &count);
}

int main(int argc, char **argv) {
    if (argc != 5) fail("usage: throughput produce|consume BOOTSTRAP TOPIC COUNT");
    int produces = strcmp(argv[1], "produce") == 0;
    rd_kafka_conf_t *config = rd_kafka_conf_new();
    set(config, "bootstrap.servers", argv[2]);
    if (produces) {
        rd_kafka_conf_set_dr_msg_cb(config, check_delivery);
    } else {
        // A full queue would pause fetching for a second.
        set(config, "queued.min.messages", "1000000");
        set(config, "queued.max.messages.kbytes", "1000000");
    }
    rd_kafka_type_t type = produces ? RD_KAFKA_PRODUCER : RD_KAFKA_CONSUMER;
    rd_kafka_t *client = rd_kafka_new(type, config, error, sizeof error);
    if (!client) fail(error);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(client, argv[3], nullptr);
    const struct rd_kafka_metadata *metadata;
    if (rd_kafka_metadata(client, 0, topic, &metadata, 60000)) fail("no metadata");

    double start = now();
    if (produces)
        produce(client, topic, atol(argv[4]));
    else
        consume(topic, atol(argv[4]));
    printf("%f\n", now() - start);
}
