/* SPDX-License-Identifier: Apache-2.0
 * Three network namespaces, 10.77.0.1 to 10.77.0.3, joined by links with the
 * delays of delays.h. Needs no netem. `nsenter --net=/proc/PID/fd/101` (102,
 * 103) enters them. */
#include "delays.h"

#include <arpa/inet.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* Large, so that TCP's first window costs no round trips. */
enum { MTU = 65000 };

struct packet {
    struct packet *next;
    int64_t due;
    size_t size;
    char data[];
};

static struct packet *first[NODES * NODES], *last[NODES * NODES];

static int must(int result, const char *what)
{
    if (result < 0) {
        perror(what);
        exit(2);
    }
    return result;
}

static int make_node(int i)
{
    struct ifreq lo = {.ifr_name = "lo", .ifr_flags = IFF_UP};
    struct ifreq wire = {.ifr_name = "wire", .ifr_flags = IFF_TUN | IFF_NO_PI};
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr = {htonl(0x0a4d0001 + i)}};

    must(unshare(CLONE_NEWNET), "unshare");
    int tun = must(open("/dev/net/tun", O_RDWR | O_NONBLOCK), "/dev/net/tun");
    int control = must(socket(AF_INET, SOCK_DGRAM, 0), "socket");

    must(ioctl(control, SIOCSIFFLAGS, &lo), "lo");
    must(ioctl(tun, TUNSETIFF, &wire), "tun");
    wire.ifr_mtu = MTU;
    must(ioctl(control, SIOCSIFMTU, &wire), "mtu");
    memcpy(&wire.ifr_addr, &address, sizeof(address));
    must(ioctl(control, SIOCSIFADDR, &wire), "address");
    address.sin_addr.s_addr = htonl(0xffffff00);
    memcpy(&wire.ifr_netmask, &address, sizeof(address));
    must(ioctl(control, SIOCSIFNETMASK, &wire), "netmask");
    wire.ifr_flags = IFF_UP;
    must(ioctl(control, SIOCSIFFLAGS, &wire), "up");
    must(dup2(must(open("/proc/self/ns/net", O_RDONLY), "namespace"), 101 + i),
         "dup2");
    return tun;
}

static void receive(int from, int tun, const volatile struct delays *delays)
{
    static unsigned char data[65536];
    ssize_t size;

    while ((size = read(tun, data, sizeof(data))) > 0) {
        if (size < 20 || data[0] >> 4 != 4 || data[19] < 1 ||
            data[19] > NODES) {
            continue;
        }
        int link = from * NODES + data[19] - 1;
        struct packet *packet = malloc(sizeof(*packet) + size);

        must(packet == NULL ? -1 : 0, "malloc");
        *packet = (struct packet){.due = now_us() + delays->link_us[link],
                                  .size = size};
        memcpy(packet->data, data, size);
        *(first[link] == NULL ? &first[link] : &last[link]->next) = packet;
        last[link] = packet;
    }
}

int main(void)
{
    const volatile struct delays *delays = delays_map();
    struct pollfd tuns[NODES];

    must(delays == NULL ? -1 : 0, "BENCH_DELAYS");
    for (int i = 0; i < NODES; i++) {
        tuns[i] = (struct pollfd){.fd = make_node(i), .events = POLLIN};
    }
    for (;;) {
        int64_t wait = 999999;

        for (int link = 0; link < NODES * NODES; link++) {
            struct packet *packet;

            while ((packet = first[link]) != NULL) {
                int64_t left = packet->due - now_us();

                if (left > 0) {
                    wait = left < wait ? left : wait;
                    break;
                }
                (void)!write(tuns[link % NODES].fd, packet->data, packet->size);
                first[link] = packet->next;
                free(packet);
            }
        }
        ppoll(tuns, NODES, &(struct timespec){.tv_nsec = wait * 1000}, NULL);
        for (int i = 0; i < NODES; i++) {
            if (tuns[i].revents != 0) {
                receive(i, tuns[i].fd, delays);
            }
        }
    }
}
