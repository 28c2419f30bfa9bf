/*
 * One of three processes with a node of Canonical's Raft in it; the one that leads makes the load. Built by libraft.ts.
 * Prints "leads" when it does; then for each line "<outstanding> <value bytes> <warm s> <measured s>" on stdin: "begin",
 * "end" and one line of JSON. What was acknowledged in one turn of the loop is replaced with one call: its best case.
 *
 * libraft-load ID DIRECTORY ADDRESS ADDRESS ADDRESS
 */
#include <raft.h>
#include <raft/uv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>
#include <uv.h>

enum { NODES = 3, LONGEST_US = 2000000 };
enum phase { IDLE, WARMING, MEASURING, ENDING };

struct batch {
    struct raft_apply request;
    uint64_t began_us;
    unsigned count;
};

static uv_loop_t loop;
static struct raft raft;
static int is_leading;

static enum phase phase = IDLE;
static unsigned outstanding, value_bytes, due, under_way;
static double warm_s, measured_s;
static uint64_t began_us, operations, applied;
static double cpu_ms, elapsed_ms;
/* How many commands took so many microseconds. */
static uint32_t latencies[LONGEST_US + 1];

static void check(int status, const char *what) {
    if (status == 0) return;
    fprintf(stderr, "%s: %s\n", what, raft_strerror(status));
    exit(1);
}

static uint64_t now_us(void) { return uv_hrtime() / 1000; }

static double used_cpu_ms(void) {
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1e3 +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e3;
}

/* The cheapest machine there can be: nothing of what it is given is kept. */
static int apply(struct raft_fsm *fsm, const struct raft_buffer *command, void **result) {
    (void)fsm, (void)command;
    *result = NULL;
    applied++;
    return 0;
}

static int snapshot(struct raft_fsm *fsm, struct raft_buffer *buffers[], unsigned *count) {
    (void)fsm;
    *count = 1;
    *buffers = raft_malloc(sizeof **buffers);
    (*buffers)[0] = (struct raft_buffer){.base = raft_malloc(sizeof applied), .len = sizeof applied};
    memcpy((*buffers)[0].base, &applied, sizeof applied);
    return 0;
}

static int restore(struct raft_fsm *fsm, struct raft_buffer *buffer) {
    (void)fsm;
    memcpy(&applied, buffer->base, sizeof applied);
    raft_free(buffer->base);
    return 0;
}

static void on_applied(struct raft_apply *request, int status, void *result) {
    (void)result;
    struct batch *batch = (struct batch *)request;
    check(status, "apply");
    due += batch->count;
    under_way -= batch->count;
    if (phase == MEASURING) {
        uint64_t took_us = now_us() - batch->began_us;
        latencies[took_us < LONGEST_US ? took_us : LONGEST_US] += batch->count;
        operations += batch->count;
    }
    free(batch);
}

static void send_batch(unsigned count) {
    struct batch *batch = malloc(sizeof *batch);
    struct raft_buffer *commands = malloc(count * sizeof *commands);
    for (unsigned i = 0; i < count; i++) {
        commands[i] = (struct raft_buffer){.base = raft_malloc(value_bytes), .len = value_bytes};
        memset(commands[i].base, (int)i, value_bytes);
    }
    batch->began_us = now_us();
    batch->count = count;
    under_way += count;
    check(raft_apply(&raft, &batch->request, commands, count, on_applied), "raft_apply");
    free(commands);
}

static double percentile_ms(double share) {
    uint64_t before = 0, wanted = (uint64_t)((double)operations * share);
    for (int us = 0; us <= LONGEST_US; us++)
        if ((before += latencies[us]) > wanted) return us / 1e3;
    return LONGEST_US / 1e3;
}

static void report(void) {
    double max_ms = 0;
    for (int us = 0; us <= LONGEST_US; us++)
        if (latencies[us] > 0) max_ms = us / 1e3;
    printf("{\"operations\":%llu,\"elapsedMs\":%.3f,\"cpuMs\":%.3f,\"p50Ms\":%.3f,\"p99Ms\":%.3f,\"p999Ms\":%.3f,\"maxMs\":%.3f}\n",
           (unsigned long long)operations, elapsed_ms, cpu_ms, percentile_ms(0.5), percentile_ms(0.99),
           percentile_ms(0.999), max_ms);
}

/* Runs before the loop waits for events: what they brought is answered by now. */
static void on_turn(uv_prepare_t *prepare) {
    (void)prepare;
    if (!is_leading && raft_state(&raft) == RAFT_LEADER) {
        is_leading = 1;
        puts("leads");
    }
    if (phase == IDLE) return;
    double passed_s = (double)(now_us() - began_us) / 1e6;
    if (phase == WARMING && passed_s >= warm_s) {
        phase = MEASURING;
        operations = 0;
        memset(latencies, 0, sizeof latencies);
        puts("begin");
        cpu_ms = used_cpu_ms();
        began_us = now_us();
    } else if (phase == MEASURING && passed_s >= measured_s) {
        phase = ENDING;
        elapsed_ms = passed_s * 1e3;
        cpu_ms = used_cpu_ms() - cpu_ms;
        puts("end");
    }
    if (phase == ENDING) {
        if (under_way > 0) return;
        phase = IDLE;
        report();
    } else if (due > 0) {
        unsigned count = due;
        due = 0;
        send_batch(count);
    }
}

/* Keeps the loop turning while nothing happens. */
static void on_tick(uv_timer_t *timer) { (void)timer; }

static void allocate(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer) {
    (void)handle, (void)suggested;
    static char line[256];
    *buffer = uv_buf_init(line, sizeof line - 1);
}

/* A job is one line, written at once. */
static void on_input(uv_stream_t *input, ssize_t length, const uv_buf_t *buffer) {
    (void)input;
    if (length < 0) exit(0);
    buffer->base[length] = '\0';
    if (sscanf(buffer->base, "%u %u %lf %lf", &outstanding, &value_bytes, &warm_s, &measured_s) != 4) return;
    due = outstanding;
    phase = WARMING;
    began_us = now_us();
}

int main(int argc, char **argv) {
    if (argc != 3 + NODES) return 2;
    static struct raft_io io;
    static struct raft_uv_transport transport;
    static struct raft_fsm fsm = {.version = 1, .apply = apply, .snapshot = snapshot, .restore = restore};
    static uv_prepare_t prepare;
    static uv_timer_t timer;
    static uv_pipe_t input;
    int id = atoi(argv[1]);
    setvbuf(stdout, NULL, _IOLBF, 0);

    check(uv_loop_init(&loop), "uv_loop_init");
    check(raft_uv_tcp_init(&transport, &loop), "raft_uv_tcp_init");
    check(raft_uv_init(&io, &loop, argv[2], &transport), "raft_uv_init");
    check(raft_init(&raft, &io, &fsm, (raft_id)id, argv[2 + id]), "raft_init");
    struct raft_configuration members;
    raft_configuration_init(&members);
    for (int i = 1; i <= NODES; i++)
        check(raft_configuration_add(&members, (raft_id)i, argv[2 + i], RAFT_VOTER), "raft_configuration_add");
    check(raft_bootstrap(&raft, &members), "raft_bootstrap");
    raft_configuration_close(&members);
    /* Fewer snapshots than by default, which cost it throughput. */
    raft_set_snapshot_threshold(&raft, 200000);
    raft_set_snapshot_trailing(&raft, 100000);
    raft_set_pre_vote(&raft, true);
    /* The first is to lead, however slow the machine is. */
    if (id != 1) raft_set_election_timeout(&raft, 5000);
    check(raft_start(&raft), "raft_start");

    uv_timer_init(&loop, &timer);
    uv_timer_start(&timer, on_tick, 10, 10);
    uv_prepare_init(&loop, &prepare);
    uv_prepare_start(&prepare, on_turn);
    uv_pipe_init(&loop, &input, 0);
    uv_pipe_open(&input, STDIN_FILENO);
    uv_read_start((uv_stream_t *)&input, allocate, on_input);
    return uv_run(&loop, UV_RUN_DEFAULT);
}
