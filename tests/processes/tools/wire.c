// A switch between TUN devices, so that the kernel's own TCP meets delay, loss and thin links. It needs no netem.
// It creates the devices wire0 to wire6 and prints a line. Node N has the address that ends in N + 1.
//
// Each line of its input changes one direction of a link:
//   delay FROM TO MILLISECONDS
//   loss FROM TO PERCENT
//   mbit FROM TO MBIT           0 is unlimited
//   forget FROM TO 0            drops the packets of the present TCP connections for good
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

enum { NODES = 7, FLOWS = 1 << 16, PACKET_BYTES = 2048 };
// A thin link drops a packet that would wait longer than this.
static const double QUEUE_S = 0.05;

struct packet {
    struct packet *next;
    double due_s;
    int size;
    char bytes[];
};

static struct link {
    double delay_ms, loss_percent, mbit, busy_until_s;
    struct packet *first, *last;
    char is_forgotten[FLOWS];
} links[NODES][NODES];

// The devices, and then the standard input.
static struct pollfd inputs[NODES + 1];

static double now_s(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void read_command(void) {
    char line[400], verb[10];
    unsigned from, to;
    double value;
    if (!fgets(line, sizeof line, stdin)) exit(0);
    if (sscanf(line, "%9s %u %u %lf", verb, &from, &to, &value) != 4 || from >= NODES || to >= NODES)
        errx(2, "malformed command: %s", line);

    struct link *link = &links[from][to];
    if (!strcmp(verb, "delay")) link->delay_ms = value;
    else if (!strcmp(verb, "loss")) link->loss_percent = value;
    else if (!strcmp(verb, "mbit")) link->mbit = value;
    else if (!strcmp(verb, "forget")) memset(link->is_forgotten, 1, FLOWS);
    else errx(2, "unknown command: %s", line);
}

// Reads one packet of a node, and queues or drops it. Returns whether there was one.
static int receive(int from) {
    struct { struct iphdr ip; struct tcphdr tcp; char rest[PACKET_BYTES]; } frame;
    int size = read(inputs[from].fd, &frame, sizeof frame);
    if (size <= 0) return 0;
    unsigned to = (ntohl(frame.ip.daddr) & 0xff) - 1;
    if (frame.ip.version != 4 || to >= NODES) return 1;

    struct link *link = &links[from][to];
    if (frame.ip.protocol == IPPROTO_TCP) {
        int flow = frame.tcp.source ^ frame.tcp.dest;
        if (frame.tcp.syn) link->is_forgotten[flow] = 0;
        if (link->is_forgotten[flow]) return 1;
    }
    if (drand48() * 100 < link->loss_percent) return 1;

    double sent_s = now_s();
    if (link->mbit) {
        if (link->busy_until_s > sent_s + QUEUE_S) return 1;
        if (link->busy_until_s > sent_s) sent_s = link->busy_until_s;
        link->busy_until_s = sent_s += size * 8 / (link->mbit * 1e6);
    }

    struct packet *packet = malloc(sizeof *packet + size);
    if (!packet) err(2, "queue a packet");
    *packet = (struct packet){.due_s = sent_s + link->delay_ms / 1e3, .size = size};
    memcpy(packet->bytes, &frame, size);
    *(link->first ? &link->last->next : &link->first) = packet;
    link->last = packet;
    return 1;
}

// Delivers the packets that are due, and returns the time of the next one.
static double deliver(void) {
    double at_s = now_s(), next_s = at_s + 0.5;
    for (int from = 0; from < NODES; from++)
        for (int to = 0; to < NODES; to++) {
            struct packet *packet;
            while ((packet = links[from][to].first) && packet->due_s <= at_s) {
                (void)!write(inputs[to].fd, packet->bytes, packet->size);
                links[from][to].first = packet->next;
                free(packet);
            }
            if (packet && packet->due_s < next_s) next_s = packet->due_s;
        }
    return next_s;
}

int main(void) {
    for (int node = 0; node < NODES; node++) {
        struct ifreq device = {.ifr_flags = IFF_TUN | IFF_NO_PI};
        snprintf(device.ifr_name, IFNAMSIZ, "wire%d", node);
        inputs[node] = (struct pollfd){.fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK), .events = POLLIN};
        if (inputs[node].fd < 0 || ioctl(inputs[node].fd, TUNSETIFF, &device)) err(2, "create a TUN device");
    }
    inputs[NODES] = (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};
    // A buffer would hide commands from ppoll.
    setvbuf(stdin, NULL, _IONBF, 0);
    srand48(now_s() * 1e6);
    dprintf(STDOUT_FILENO, "ready\n");

    for (;;) {
        double next_s = deliver(), wait_s = next_s - now_s();
        ppoll(inputs, NODES + 1, &(struct timespec){.tv_nsec = wait_s > 0 ? wait_s * 1e9 : 0}, NULL);
        if (inputs[NODES].revents) read_command();
        for (int node = 0; node < NODES; node++)
            while (inputs[node].revents && receive(node)) {}
    }
}
