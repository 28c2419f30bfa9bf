// Delays for any program, whatever its language. Linux only.
//
//   delay link DEVICE MICROSECONDS       returns each packet of a TUN device after that time, with its addresses swapped
//   delay syncs MICROSECONDS PROGRAM...  becomes PROGRAM, whose fsync and fdatasync take that much longer
#define _GNU_SOURCE
#include <fcntl.h>
#include <net/if.h>
#include <linux/filter.h>
#include <linux/if_tun.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { MAX_PACKETS = 4096, MTU = 1500, SYNCS_AT_ONCE = 2 };

static long check(long result, const char *what) {
  if (result >= 0) return result;
  perror(what);
  exit(1);
}

static long long now_ns(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000LL + now.tv_nsec;
}

static void delay_link(const char *device, long us) {
  static struct { long long due_ns; long length; unsigned char bytes[MTU]; } packets[MAX_PACKETS];
  struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
  strncpy(request.ifr_name, device, IFNAMSIZ - 1);
  int tun = check(open("/dev/net/tun", O_RDWR), "/dev/net/tun");
  check(ioctl(tun, TUNSETIFF, &request), device);
  prctl(PR_SET_TIMERSLACK, 1);
  for (unsigned head = 0, tail = 0;;) {
    typeof(&packets[0]) first = &packets[head % MAX_PACKETS], next = &packets[tail % MAX_PACKETS];
    long long left_ns = head == tail ? 1000000000 : first->due_ns - now_ns();
    if (left_ns <= 0) {
      check(write(tun, first->bytes, first->length), "write");
      head++;
      continue;
    }
    struct pollfd input = {tun, tail - head < MAX_PACKETS ? POLLIN : 0, 0};
    struct timespec limit = {left_ns / 1000000000, left_ns % 1000000000};
    if (ppoll(&input, 1, &limit, NULL) <= 0) continue;
    next->length = check(read(tun, next->bytes, MTU), "read");
    if (next->bytes[0] >> 4 != 4) continue;
    // The checksums of IP and TCP are sums, so they stay right.
    unsigned char source[4];
    memcpy(source, next->bytes + 12, 4);
    memcpy(next->bytes + 12, next->bytes + 16, 4);
    memcpy(next->bytes + 16, source, 4);
    next->due_ns = now_ns() + us * 1000;
    tail++;
  }
}

static void hold_syncs(int listener, long us) {
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  // Being woken takes about as long as the slack of a timer, which Cordwood's delay includes.
  prctl(PR_SET_TIMERSLACK, 1);
  for (;;) {
    struct seccomp_notif call = {0};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) < 0) continue;
    usleep(us);
    struct seccomp_notif_resp answer = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &answer);
  }
}

// Go makes its system calls without the C library, so a preloaded library would miss those of etcd.
static void delay_syncs(long us, char **command) {
  struct sock_filter rules[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
  };
  struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
  check(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "prctl");
  int listener = check(syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter), "seccomp");
  for (int i = 0; i < SYNCS_AT_ONCE; i++)
    if (check(fork(), "fork") == 0) hold_syncs(listener, us);
  check(execv(command[0], command), command[0]);
}

int main(int count, char **args) {
  if (count == 4 && strcmp(args[1], "link") == 0) delay_link(args[2], atol(args[3]));
  if (count >= 4 && strcmp(args[1], "syncs") == 0) delay_syncs(atol(args[2]), args + 3);
  return 2;
}
