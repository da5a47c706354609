// Sends one prepared request over and over on many connections, for node/bench/rest.py.
//
//   replay http|kafka PORT FILE RECORDS CONNECTIONS SECONDS
//
// Each connection has one request in flight. Every response must acknowledge all RECORDS records. It prints the records
// that are acknowledged each second, after a warm-up that lasts a fifth of that time from the first response.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum { BYTES_MAX = 1 << 16, EVENTS_MAX = 256 };

struct connection {
    int socket;
    size_t length;
    char response[BYTES_MAX];
};

static char request[BYTES_MAX];
static size_t request_length;
static long records;

static void require(int holds, const char *what) {
    if (!holds) {
        fprintf(stderr, "replay: %s\n", what);
        exit(1);
    }
}

static double seconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

// Whether the response is whole. One that is whole must be a success.
static int http_is_done(const char *text, size_t length) {
    const char *body = strstr(text, "\r\n\r\n"), *size = strstr(text, "content-length: ");
    if (!body) {
        return 0;
    }
    require(size != NULL, text);
    if (length < (size_t)(body + 4 - text) + strtoul(size + 16, NULL, 10)) {
        return 0;
    }
    long acknowledged = 0;
    for (const char *at = body; (at = strstr(at + 1, "\"error\":null"));) {
        acknowledged++;
    }
    require(strncmp(text, "HTTP/1.1 200", 12) == 0 && acknowledged == records, text);
    return 1;
}

// A Produce response of version 3 for one partition ends with its error, offset, time and the throttle time.
static int kafka_is_done(const char *bytes, size_t length) {
    uint32_t size;
    memcpy(&size, bytes, sizeof size);
    if (length < 4 || length < 4 + (size_t)ntohl(size)) {
        return 0;
    }
    require(length > 22 && bytes[length - 22] == 0 && bytes[length - 21] == 0, "a Produce has failed");
    return 1;
}

static void send_request(struct connection *connection) {
    connection->length = 0;
    require(write(connection->socket, request, request_length) == (ssize_t)request_length, "cannot send");
}

static void open_connection(int epoll, int port) {
    struct connection *connection = calloc(1, sizeof *connection);
    struct sockaddr_in address = {AF_INET, htons((uint16_t)port), {htonl(INADDR_LOOPBACK)}, {0}};
    struct epoll_event event = {EPOLLIN, {.ptr = connection}};
    int on = 1;
    require(connection != NULL, "no memory");
    connection->socket = socket(AF_INET, SOCK_STREAM, 0);
    require(connect(connection->socket, (struct sockaddr *)&address, sizeof address) == 0, "cannot connect");
    setsockopt(connection->socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    require(epoll_ctl(epoll, EPOLL_CTL_ADD, connection->socket, &event) == 0, "cannot watch a socket");
    send_request(connection);
}

int main(int argc, char **argv) {
    require(argc == 7, "usage: replay http|kafka PORT FILE RECORDS CONNECTIONS SECONDS");
    int (*is_done)(const char *, size_t) = strcmp(argv[1], "http") == 0 ? http_is_done : kafka_is_done;
    FILE *file = fopen(argv[3], "rb");
    require(file != NULL, "cannot open the request");
    request_length = fread(request, 1, sizeof request, file);
    require(feof(file), "the request is too large");
    records = atol(argv[4]);
    int epoll = epoll_create1(0);
    for (int left = atoi(argv[5]); left > 0; left--) {
        open_connection(epoll, atoi(argv[2]));
    }
    double duration = atof(argv[6]), start = 0;
    long responses = 0;
    for (;;) {
        struct epoll_event events[EVENTS_MAX];
        int count = epoll_wait(epoll, events, EVENTS_MAX, 60000);
        double now = seconds();
        require(count > 0, "no response within 60 s");
        if (start == 0) {
            start = now + duration / 5;
        } else if (now >= start + duration) {
            break;
        }
        for (int nth = 0; nth < count; nth++) {
            struct connection *it = events[nth].data.ptr;
            ssize_t got = read(it->socket, it->response + it->length, BYTES_MAX - 1 - it->length);
            require(got > 0, "a connection has ended, or a response is too large");
            it->length += (size_t)got;
            it->response[it->length] = 0;
            if (is_done(it->response, it->length)) {
                responses += now >= start;
                send_request(it);
            }
        }
    }
    require(responses > 0, "nothing was acknowledged in that time");
    printf("%.0f\n", (double)(responses * records) / duration);
    return 0;
}
