# SPDX-License-Identifier: Apache-2.0
# Builds and installs Quorate. test/tests.mk has the tests, and `make help` lists the targets.
MAKEFLAGS += --no-builtin-rules --no-print-directory
# One job for each processor, unless the command line says otherwise; a make
# below this one takes part in the same jobs.
ifeq ($(MAKELEVEL)$(filter -j%,$(MAKEFLAGS)),0)
MAKEFLAGS += -j$(shell nproc)
endif
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:
.SECONDARY:
.DEFAULT_GOAL := all

define HELP
  make           priv/quorate (member and command line) and priv/quorate-keeper
  make erl       also the Erlang application and the Elixir wrapper
  make demo      a cluster on this machine that survives crashes and partitions
  make test      a test of each subject; ONLY=, SUITE= and CASE= select some
  make check     formatters, linters, Dialyzer, and unit tests with sanitizers
  make bench     benchmarks, side by side with other systems
  make install   the program, its manual page and its service
  make clean     removes what was built

`make help-all` also lists the other targets, and the variables.
endef

define BUILD_HELP
Building and packaging
  make deps       installs the Debian packages of all targets; each installs its own
  make compile_commands.json  for clangd and other editors' tools
  make dist       the Hex package with programs for x86-64 and arm64, and archives
                  for standalone members, in _build/dist/out
  make deb        a Debian package, in _build/deb

Variables
  PREFIX=dir      where `make install` installs (/usr/local), below DESTDIR
  BUILD=dir       where C objects go (default _build/c)
  FOLDERS="a b"   folders of c_src whose tests `make unit` runs
  LTO=no          links quickly; the program is a fifth slower
  SAN=1           address and undefined-behaviour sanitizers, own objects
  DEBUG=1         full debug information, for gdb; by default only line numbers
  CC_LAUNCHER=ccache  runs the C compiler through that command
  DEPS=no         installs no packages
  WERROR=yes      takes warnings for errors, as tests and checks do
  V=1             shows the commands
endef

BUILD ?= _build/c
# The Erlang whose `erl` runs. It is asked once, and only if it matters.
ERL_ROOT ?= $(eval ERL_ROOT := $$(or $$(shell erl -noshell -eval \
    'io:put_chars(code:root_dir()), halt().' 2>/dev/null),/usr/lib/erlang))$(ERL_ROOT)
SAN ?= 0
LTO ?= yes
# plain, dependency (packaging/build.sh), san, fuzz (clang), analyzer, coverage: each has its objects.
MODE ?= $(if $(filter 1,$(SAN)),san,plain)
B := $(BUILD)/$(MODE)
ifeq ($(origin CC),default)
CC := $(if $(filter fuzz,$(MODE)),clang-22,$(firstword \
    $(notdir $(shell command -v gcc cc)) gcc))
endif
IS_CLANG := $(findstring clang,$(shell $(CC) --version 2>/dev/null))
Q := $(if $(V),,@)

# --- What there is -----------------------------------------------------------

# The folders whose rank and use in layers.txt match two regular expressions.
folders = $(shell awk '/^[a-z]/ && $$2 ~ /^($1)$$/ && $$3 ~ /$2/ { print $$1 }' c_src/layers.txt)
ALL_FOLDERS := $(call folders,.*,.)
CORE_FOLDERS := $(call folders,[0-3],.)

# main.c has no place in an archive.
sources = $(foreach f,$1,$(filter-out %/main.c,$(wildcard c_src/$f/*.c)))
objects = $(patsubst %.c,$B/%.o,$1)
objects_that_are = $(call objects,$(call sources,$(call folders,.*,$1)))

SOURCES := $(call sources,$(filter-out keeper,$(ALL_FOLDERS)))
KEEPER_SOURCES := $(wildcard c_src/keeper/*.c)
CORE_OBJECTS := $(call objects,$(call sources,$(CORE_FOLDERS)))
WWW_FILES := $(sort $(wildcard c_src/node/dashboard/www/*.*))
SHELL_OBJECTS := $(filter-out $(CORE_OBJECTS),$(call objects,$(SOURCES))) $B/www.o
MAIN_OBJECT := $B/c_src/cli/main.o

# --- How to compile ----------------------------------------------------------

# Without the second flag, GCC leaves the bytes of a union that an initializer doesn't name as they
# were. clang clears them anyway.
STANDARD := -std=c23 $(if $(IS_CLANG),,-fzero-init-padding-bits=all)
WARNINGS := -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wsign-conversion \
    -Wstrict-prototypes -Wmissing-prototypes -Wold-style-definition \
    -Wpointer-arith -Wcast-align -Wcast-qual -Wformat=2 -Wundef -Wvla \
    -Wwrite-strings -Wimplicit-fallthrough -Wswitch-enum
GCC_WARNINGS := -Wduplicated-cond -Wduplicated-branches -Wlogical-op
HARDENING := -fstack-protector-strong -fstack-clash-protection -fPIE \
    $(if $(filter x86_64-%,$(shell $(CC) -dumpmachine 2>/dev/null)),-fcf-protection)
# Backtraces and profiles need only line numbers, which compile a quarter faster.
DEBUG_INFO := $(if $(DEBUG),-g,-g1)
SANITIZE := $(DEBUG_INFO) -O1 -fno-omit-frame-pointer -fno-sanitize-recover=all

OPTIMIZE_plain := $(DEBUG_INFO) -pipe -O2 -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3 -Wnull-dereference
HOT_plain := -O3
ifeq ($(IS_CLANG),)
WARNINGS += -Wcast-align=strict $(GCC_WARNINGS)
# The hot folders are optimized as a whole: a call then costs a fifth less. The many
# small programs of the tests are linked from the same objects without that,
# which takes objects of both kinds; gcc alone makes these.
HOT_plain += -flto -ffat-lto-objects
WHOLE_plain = $(if $(filter %/quorate:yes,$@:$(LTO)),-O3 -flto=auto,-fno-lto)
endif
# As a dependency the program is compiled once on each machine, while somebody
# waits: without debug information and warnings, and with less optimization.
OPTIMIZE_dependency := -pipe -O1 -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3
HOT_dependency := -O2 $(if $(IS_CLANG)$(filter no,$(LTO)),,-flto)
COLD_dependency := -Og
WHOLE_dependency := $(HOT_dependency:-flto=-flto=auto)
ifeq ($(MODE),dependency)
WARNINGS := -w
endif
$(call objects_that_are,hot): private FOLDER_FLAGS := $(HOT_$(MODE))
$(call objects_that_are,cold): private FOLDER_FLAGS := $(COLD_$(MODE))
# -Wnull-dereference sees ghosts in the checks that sanitizers insert.
OPTIMIZE_san := $(SANITIZE) -fsanitize=address,undefined
ifeq ($(MODE),san)
# Tests spend less time in these folders than the optimizer does.
$(call objects,$(call sources,$(filter cli% node%,$(ALL_FOLDERS)))): \
    private FOLDER_FLAGS := -O0 $(if $(IS_CLANG),,-Wno-maybe-uninitialized)
endif
# The analyzer is for C at -O1; more inlining hides from it what it looks for.
OPTIMIZE_analyzer := -O1 -fanalyzer
OPTIMIZE_coverage := $(DEBUG_INFO) -O0 --coverage -Wno-maybe-uninitialized
OPTIMIZE_fuzz := $(SANITIZE) -fsanitize=fuzzer-no-link,address,undefined
ifeq ($(MODE),fuzz)
# clang knows fewer warnings, and means other things by some of them.
WARNINGS := -Wall -Wextra
HARDENING :=
endif
# Another compiler may know more warnings than those that were tried: they end
# tests and checks, and nobody else's build. Not among the flags that are
# remembered, so that `make test` uses what `make` has compiled.
WERROR ?= $(if $(filter test test-% check check-release unit,$(MAKECMDGOALS))$(filter-out \
    plain dependency,$(MODE)),yes)
ifeq ($(WERROR),yes)
export WERROR
endif

# erl_interface is in one of two places.
EI = $(if $(wildcard $(ERL_ROOT)/usr/include/ei.h),$(ERL_ROOT)/usr,$(firstword \
    $(patsubst %/include/ei.h,%,$(wildcard \
    $(ERL_ROOT)/lib/erl_interface-*/include/ei.h)) $(ERL_ROOT)/usr))
# Not with `wildcard`, whose cache would miss an Erlang that this make has installed.
EI_VERSION = $(or $(lastword $(shell ls '$(ERL_ROOT)/lib' 2>/dev/null | \
    sed -n 's/^erl_interface-//p')),unknown)
# Debian 12 has the parser of HTTP as C sources, others as a library.
LLHTTP := /usr/share/llhttp
CPPFLAGS += -D_GNU_SOURCE -Ic_src -isystem $(EI)/include \
    -idirafter /usr/share/include/llhttp
# A worker and its member share the memory of a small machine.
MEMBER_RESERVE_MIB := $(shell sed -n 's/^-define(MEMBER_RESERVE_MIB, \([0-9]*\))\./\1/p' \
    erl/agent/quorate_admission.erl)
CPPFLAGS += -DMEMBER_RESERVE_MIB=$(MEMBER_RESERVE_MIB)
CFLAGS = $(STANDARD) $(OPTIMIZE_$(MODE)) $(WARNINGS) $(HARDENING) $(FOLDER_FLAGS) $(EXTRA_CFLAGS)
# musl takes the default stack size of threads from the program; else it is 128 KiB.
LDFLAGS += $(if $(filter fuzz,$(MODE)),,-pie) -Wl,-z,relro,-z,now \
    -Wl,-z,noexecstack,-z,stack-size=1048576 -L$(EI)/lib
LDLIBS := -luv -llmdb -lssl -lcrypto -lei -lpthread -lm -ldl

# A sign of life with each fiftieth file, since all of them take minutes.
progress = $(eval COMPILED += $@)$(if $(filter %00 %50,0$(words \
    $(COMPILED))),$(info quorate: compiled $(words $(COMPILED)) files of C, \
    of $(words $(SOURCES))))
compile = $(Q)$(CC_LAUNCHER) $(CC) $(CPPFLAGS) $(DEFINES) $1 $(CFLAGS) \
    $(if $(filter yes,$(WERROR)),-Werror) -MMD -MP -c -o $@ $<
archive = $(Q)rm -f $@; $(AR) rcs $@ $(filter %.o,$^)
link = $(Q)$(CC) $(CFLAGS) $(WHOLE_$(MODE)) $(LDFLAGS) $1 -o $@ \
    $(filter %.o,$^) $(filter-out $(LLHTTP_ARCHIVE),$(filter %.a,$^)) $2 \
    $(LLHTTP_ARCHIVE) $(LDLIBS)

# A list that changes its time only when it changes: what depends on it is
# made anew when a file or a flag comes or goes.
# The test runner starts several makes at once, so each has its own temporary file. They have
# their own PID namespaces, so a process id would not be unique.
remember = $(Q)mkdir -p $(@D); new=$$(mktemp -u $@.XXXXXX); printf '%s\n' $1 >$$new; \
    if cmp -s $$new $@; then rm $$new; else mv $$new $@; fi

.PHONY: FORCE
FORCE:
$B/flags: FORCE | deps-build
	$(call remember,'$(CC) $(CPPFLAGS) $(CFLAGS) $(HOT_$(MODE))')
# A text in the place of an archive tells the linker where to look.
LLHTTP_ARCHIVE := $B/libllhttp.a
$(LLHTTP_ARCHIVE): $B/flags | deps-build
	@mkdir -p $(@D)/llhttp
	$(Q)if [ -e $(LLHTTP)/llhttp.c ]; then \
	    for part in api http llhttp; do \
	        $(CC) $(CPPFLAGS) $(if $(filter dependency,$(MODE)),-O1,-O2 -g) \
	            -fPIE $(HARDENING) -w -c \
	            -o $(@D)/llhttp/$$part.o $(LLHTTP)/$$part.c; \
	    done; \
	    rm -f $@; $(AR) rcs $@ $(@D)/llhttp/{api,http,llhttp}.o; \
	else echo 'INPUT(-lllhttp)' >$@; fi
$B/link: FORCE $(LLHTTP_ARCHIVE)
	$(call remember,'$(CC) $(LDFLAGS) $(LDLIBS) $(value WHOLE_$(MODE)) $(LTO)' $(SOURCES))

# --- The program and the core ------------------------------------------------

.PHONY: all erl
all: priv/quorate keeper _build/libquorate_core.a

# deps-NAME installs the packages of one purpose in .ci/packages.txt.
PURPOSES := $(sort $(shell sed -n 's/^\([a-z0-9]\+\) .*/\1/p' .ci/packages.txt))
install_deps = $(Q)CC='$(CC)' CPPFLAGS='$(CPPFLAGS)' ERL_ROOT='$(ERL_ROOT)' \
    .ci/deps.sh
.PHONY: deps $(PURPOSES:%=deps-%)
deps:
	$(install_deps) all
$(PURPOSES:%=deps-%): deps-%:
	$(install_deps) $*

$B/c_src/%.o: c_src/%.c $B/flags | deps-build
	@mkdir -p $(@D)
	$(progress)$(call compile)
VERSION := $(shell sed -n 's/^ *{vsn, "\(.*\)"}.*/\1/p' erl/quorate.app.src)
$B/commit: FORCE
	$(call remember,"$$(packaging/commit.sh)")
$B/c_src/base/version.o: erl/quorate.app.src $B/commit
$B/c_src/base/version.o: private DEFINES = -DQUORATE_RELEASE='"$(VERSION)"' \
    -DQUORATE_COMMIT="\"$$(cat $B/commit)\"" -DQUORATE_EI='"$(EI_VERSION)"'
# The files of the dashboard are part of the program. ccache doesn't notice changes of embedded files.
$B/www.list: FORCE
	$(call remember,$(WWW_FILES))
$B/www.c: $(WWW_FILES) $B/www.list
	$(Q){ echo '#include "http/site.h"'; \
	    echo 'const struct http_file dashboard_files[] = {'; \
	    for file in $(WWW_FILES); do \
	        printf '{"/%s", (const uint8_t[]){\n#embed <%s>\n}, %s},\n' \
	            "$${file##*/}" "$$file" "$$(wc -c <"$$file")"; \
	    done; echo '{0}};'; } >$@
$B/www.o: private override CC_LAUNCHER :=
$B/www.o: $B/www.c c_src/http/site.h $B/flags | deps-build
	$(call compile,--embed-dir=.)
$B/libquorate_core.a: $(CORE_OBJECTS) $B/link
	$(archive)
# For programs that need a file or two of it.
$B/libquorate_shell.a: $(SHELL_OBJECTS) $B/link
	$(archive)
# Not from the archive: ar needs a plugin for objects that have only LTO code.
$B/quorate: $(MAIN_OBJECT) $(SHELL_OBJECTS) $(CORE_OBJECTS) $B/link
	$(info quorate: linking the program)$(call link)

# Renamed into place, so that a running member keeps its program. By what is in
# it, since the one that is there may be a later one of another mode.
put = $(Q)cmp -s $< $@ || { mkdir -p $(@D); cp $< $@.new; mv $@.new $@; }
priv/quorate: $B/quorate FORCE
	$(put)
# The keeper of isolated sandboxes is left out without libseccomp 2.5 on a 64-bit system. Its
# header may have been installed just now, so another make builds it.
can_build_keeper = printf '\043include <seccomp.h>\n%s\n' \
    'static_assert(SCMP_ACT_NOTIFY && sizeof(long) == 8);' | \
    $(CC) $(CPPFLAGS) $(STANDARD) $(EXTRA_CFLAGS) -fsyntax-only -xc - 2>/dev/null
.PHONY: keeper
keeper: $B/flags | deps-build
	$(Q)if $(can_build_keeper); then $(MAKE) DEPS=no priv/quorate-keeper; fi
$B/quorate-keeper: $(call objects,$(KEEPER_SOURCES))
	$(Q)$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ -lseccomp
priv/quorate-keeper: $B/quorate-keeper FORCE
	$(put)
# Not in priv, all of which goes into releases.
_build/libquorate_core.a: $B/libquorate_core.a FORCE
	$(put)

# For rebar3 and Mix, which would call make: the program is there already.
outside = QUORATE_PROGRAM='$(CURDIR)/priv/quorate'
EBIN := _build/prod/lib/quorate/ebin
# The documentation is compiled with edoc, which the tests install.
erl: all | $(if $(filter test test-% check check-% packages-test,$(MAKECMDGOALS)),deps-suites)
	$(Q)MIX_QUORATE_WERROR='$(WERROR)' MIX_ENV=prod $(outside) mix compile

# --- Installation --------------------------------------------------------------

PREFIX ?= /usr/local
TO = $(DESTDIR)$(PREFIX)

PROGRAMS := priv
# The manual page is made from the help of a program that runs on this machine.
HELP_FROM := $(PROGRAMS)/quorate

.PHONY: install deb dist
# What is there is installed as it is: root may find another Erlang, and would
# compile all of it again.
install: $(if $(wildcard $(PROGRAMS)/quorate),,all)
	$(Q)install -D $(PROGRAMS)/quorate '$(TO)/bin/quorate'
	$(Q)[ ! -e $(PROGRAMS)/quorate-keeper ] || install $(PROGRAMS)/quorate-keeper '$(TO)/bin'
	$(Q)install -D -m 644 packaging/quorate.sysusers \
	    '$(TO)/lib/sysusers.d/quorate.conf'
	$(Q)install -D -m 644 packaging/quorate.bash \
	    '$(TO)/share/bash-completion/completions/quorate'
	$(Q)install -D -m 644 packaging/quorate.conf \
	    '$(TO)/share/quorate/quorate.conf'
	$(Q)mkdir -p '$(TO)/lib/systemd/system' '$(TO)/share/man/man1'
	$(Q)sed 's|@BINDIR@|$(PREFIX)/bin|' packaging/quorate.service.in \
	    >'$(TO)/lib/systemd/system/quorate.service'
	$(Q)for unit in deploy/systemd/*; do \
	    sed 's|^ExecStart=|&$(PREFIX)/bin/|' "$$unit" \
	        >'$(TO)/lib/systemd/system/'"$${unit##*/}" || exit 1; done
	$(Q)packaging/manual.sh $(HELP_FROM) >'$(TO)/share/man/man1/quorate.1'
deb: deps-package all
	$(Q)packaging/deb.sh
dist: deps-dist
	+$(Q)packaging/dist.sh $(VERSION)

# --- Helpers -----------------------------------------------------------------

# With the flags of the plain build, also for the tests.
compile_commands.json: FORCE
	$(Q)find c_src test -name '*.c' | sort | awk -v flags='$(CPPFLAGS) -Itest -std=c23' '{ \
	    printf "%s{\"directory\": \"$(CURDIR)\", \"file\": \"%s\", ", NR == 1 ? "[" : ",\n", $$0; \
	    printf "\"command\": \"$(CC) %s -c %s\"}", flags, $$0 } END { print "]" }' >$@

.PHONY: clean clean-c help help-all
clean-c:
	$(Q)rm -rf $(BUILD) priv/quorate priv/quorate-keeper priv/program-missing \
	    priv/x86_64 priv/aarch64 priv/*.a _build/libquorate_core.a
clean: clean-c
	$(Q)rm -rf _build
help:
	@:$(info $(HELP))
help-all: help
	@:$(info )$(info $(TESTS_HELP))$(info )$(info $(BUILD_HELP))

# Packages come without the tests.
include $(wildcard test/tests.mk)

-include $(patsubst %.o,%.d,$(CORE_OBJECTS) $(SHELL_OBJECTS) $(MAIN_OBJECT) \
    $(call objects,$(KEEPER_SOURCES)))
