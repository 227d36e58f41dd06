/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/output/terminal.h"

#include "base/buf.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

enum { WIDTH_DEFAULT = 80, HEIGHT_DEFAULT = 24, PAGE_SIZE_MAX = 1024 * 1024 };

/* The other screen, without a cursor; and back. */
#define ENTER "\x1b[?1049h\x1b[?25l\x1b[2J"
#define LEAVE "\x1b[?25h\x1b[?1049l"

static const int ends[] = {SIGINT,  SIGTERM, SIGHUP, SIGQUIT,
                           SIGABRT, SIGSEGV, SIGBUS, SIGFPE};

static struct {
    struct termios before; /* of standard input */
    volatile sig_atomic_t has_before;
    volatile sig_atomic_t is_taken;
} terminal;

bool terminal_is_there(void)
{
    const char *type = getenv("TERM");

    return isatty(STDOUT_FILENO) != 0 && type != NULL && type[0] != '\0' &&
           strcmp(type, "dumb") != 0;
}

bool terminal_has_keys(void)
{
    return isatty(STDIN_FILENO) != 0;
}

bool terminal_is_unicode(void)
{
    static const char *const names[] = {"LC_ALL", "LC_CTYPE", "LANG"};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const char *value = getenv(names[i]);

        if (value != NULL && value[0] != '\0') {
            return strcasestr(value, "utf-8") != NULL ||
                   strcasestr(value, "utf8") != NULL;
        }
    }
    return false;
}

/* Only what a signal handler may do. */
static void give_back(void)
{
    ssize_t sent;

    if (terminal.is_taken == 0) {
        return;
    }
    terminal.is_taken = 0;
    sent = write(STDOUT_FILENO, LEAVE, sizeof(LEAVE) - 1);
    (void)sent; /* a terminal that is gone needs nothing */
    if (terminal.has_before != 0) {
        (void)tcsetattr(STDIN_FILENO, TCSANOW, &terminal.before); /* idem */
    }
}

/* It ends the program then as it would have without us. SA_RESETHAND would let
 * a second signal end it before the handler runs; `timeout` sends one. */
static void on_signal(int signum)
{
    give_back();
    (void)signal(signum, SIG_DFL); /* cannot fail for these */
    (void)raise(signum);
}

void terminal_begin(void)
{
    struct sigaction action = {.sa_handler = on_signal};

    terminal.has_before = tcgetattr(STDIN_FILENO, &terminal.before) == 0;
    terminal.is_taken = 1;
    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        (void)sigaction(ends[i], &action, NULL); /* cannot fail for these */
    }
    if (terminal.has_before != 0) {
        struct termios raw = terminal.before;

        raw.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
        raw.c_cc[VMIN] = 1;
        raw.c_cc[VTIME] = 0;
        raw.c_cc[VSUSP] = _POSIX_VDISABLE; /* it would stop with our page */
        (void)tcsetattr(STDIN_FILENO, TCSANOW, &raw); /* keys need a return */
    }
    (void)fputs(ENTER, stdout);
    (void)fflush(stdout);
}

void terminal_end(void)
{
    (void)fflush(stdout);
    give_back();
}

void terminal_size(size_t *ret_width, size_t *ret_height)
{
    struct winsize size = {0};

    (void)ioctl(STDOUT_FILENO, TIOCGWINSZ, &size); /* then it says nothing */
    *ret_width = (size.ws_col > 0 ? size.ws_col : WIDTH_DEFAULT) - 1U;
    *ret_height = size.ws_row > 0 ? size.ws_row : HEIGHT_DEFAULT;
}

void terminal_show(struct bytes page)
{
    struct buf out;

    buf_init(&out, PAGE_SIZE_MAX);
    buf_printf(&out, "\x1b[H");
    for (size_t i = 0; i < page.size; i++) {
        if (page.data[i] != '\n') {
            buf_put_u8(&out, page.data[i]);
        } else if (i + 1 < page.size) {
            buf_printf(&out, "\x1b[K\n");
        }
    }
    buf_printf(&out, "\x1b[J"); /* what is left of the page before */
    if (buf_error(&out) == 0) {
        (void)fwrite(out.data, 1, out.size, stdout); /* the next one comes */
        (void)fflush(stdout);
    }
    buf_close(&out);
}

size_t terminal_wait(int timeout_ms, uint8_t *ret_keys, size_t size)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    ssize_t count = 0;

    if (!terminal_has_keys()) {
        input.fd = -1; /* only the time counts */
    }
    if (poll(&input, 1, timeout_ms) > 0) {
        count = read(STDIN_FILENO, ret_keys, size);
    }
    return count > 0 ? (size_t)count : 0;
}
