# SPDX-License-Identifier: Apache-2.0
# Builds, tests and checks Quorate; `make help` lists the targets.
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
Using Quorate
  make            priv/quorate (member and command line) and priv/quorate-keeper
  make demo       a cluster on this machine that survives kill -9;
                  TLS=1: over TLS; EPMD=0: without the port mapper;
                  STAY=1: it keeps running, for its dashboard;
                  STORE=postgres: states in PostgreSQL, which outlive all members
  make test       unit tests, Erlang and Elixir suites, the manual's examples and
                  compatibility; ONLY=, SUITE= and CASE= select some of them
  make install    the program, its manual page and its service below DESTDIR and
                  PREFIX (/usr/local)
  make clean      removes what was built

More demonstrations
  make demo-freeze   owners that freeze and wake up, ROUNDS times (20): who writes
                     then, and whose writes are accepted
  make demo-restore  a cluster loses all of its disks, and is restored from a backup
  make demo-release  a canary, its automatic rollback with the states, and blue-green

Developing
  make erl        the Erlang application and the Elixir wrapper
  make deps       installs the Debian packages of all targets; each installs its own
  make compile_commands.json  for clangd and other editors' tools
  make unit       the unit tests alone
  make test PAUSES=1, PAUSES=short  with pauses, which find fragile tests
  make test EVICT=1         members evict each sleeping sandbox at once
  make test STORE=postgres  the suites about states, with states in PostgreSQL;
                            PARTITIONED=1: in partitioned tables
  make test-all   also packages, upgrades, other OTP releases, load and chaos
  make test-changed  those of them that the changes since BASE (main) can affect
  make check      format, ranks, purity, linters, Dialyzer, sanitized tests
  make docs       writes the tables in docs/ that come from the sources
  make interop    writes docs/reference/interop.md from what its suite sees

Long series
  make models     the models of the rules that can lose data, with their mutations
  make sim        SEEDS random runs of clusters in virtual time, from SEED on;
                  SEED=n alone: that one again, and what of its faults it needs
  make sim-eviction  the same for members that evict sandboxes
  make fuzz       every fuzz target for SECS seconds (T=name: one of them)
  make chaos      SECS seconds of everything that goes wrong with five hosts,
                  from SEED; takes root; SHORT=1: some seconds
  make chaos STORE=postgres  with states in PostgreSQL, and faults of the database
  make chaos ZONES=1   clusters start in RUNS random orders, and lose each zone
  make chaos DEPLOY=1  deployments in the orderings of real platforms, with faults;
                       FAILOVER=chaos or targets: takeovers through PostgreSQL
  make chaos AGENT=1   the jobs, steps and streams of examples/agent, with faults;
                       also with EVICT=1, STORE=postgres or ISOLATION=1
  make chaos FORM=1    nodes that are started and connected at random, RUNS times
                       (100); SEED=n alone: that one again
  make soak       SECS seconds or MESSAGES messages at full speed; memory stays

Whether the tests detect mutations (injected bugs)
  make sim-mutations     the simulators
  make unit-mutations    unit tests: the state store and reads
  make erl-mutations     the suites: name cache, merges, checkpoints
  make chaos-mutations   `make chaos`: subscriptions, the outbox, long jobs
  make deploy-mutations  `make chaos DEPLOY=1`: leaving and joining

Measuring
  make bench      side by side with plain Erlang, Mnesia, ra and etcd;
                  QUORATE_BENCH_ONLY=name: one group of test/bench/run
  make instructions  counts instructions a call, against docs/bench.md
  make replay     places the sandboxes of recorded traces in virtual time, beside
                  other ways to choose workers; PLOT=file: and draws it as SVG

Releasing
  make check-release  `make check`, what test-all adds to `make test`, cppcheck, gcc's
                  analyzer, each long series once, and dist-test, from a new seed; it
                  continues after an interruption; KEEP_PASSED=1: also after a commit
  make dist       the Hex package with programs for x86-64 and arm64, and archives
                  for standalone members, in _build/dist/out
  make dist-test  tests the programs, and installs them on a Debian without a
                  compiler; takes root
  make deb        a Debian package, in _build/deb
  make packages-test  projects that depend on Quorate, its package and its service,
                  with a full build of the program

Variables
  BUILD=dir       where C objects go (default _build/c)
  FOLDERS="a b"   folders of c_src whose tests `make unit` runs
  LTO=no          links quickly; the program is a fifth slower
  SAN=1           address and undefined-behaviour sanitizers, own objects
  DEBUG=1         unit test programs keep their debug information, for gdb
  DEPS=no         installs no packages
  WERROR=yes      takes warnings for errors, as tests and checks do
  V=1             shows the commands
endef

BUILD ?= _build/c
# The Erlang whose `erl` runs. It is asked once, and only if it matters.
ERL_ROOT ?= $(eval ERL_ROOT := $$(or $$(shell erl -noshell -eval \
    'io:put_chars(code:root_dir()), halt().' 2>/dev/null),/usr/lib/erlang))$(ERL_ROOT)
SECS ?= 60
SAN ?= 0
LTO ?= yes
# plain, dependency (packaging/build.sh), san, fuzz (clang), analyzer: each has its own objects.
MODE ?= $(if $(filter 1,$(SAN)),san,plain)
B := $(BUILD)/$(MODE)
ifeq ($(origin CC),default)
CC := $(if $(filter fuzz,$(MODE)),clang,$(firstword \
    $(notdir $(shell command -v gcc cc)) gcc))
endif
IS_CLANG := $(findstring clang,$(shell $(CC) --version 2>/dev/null))
Q := $(if $(V),,@)

# --- What there is -----------------------------------------------------------

LAYERS := $(shell sed -n 's,^\([a-z_/]\+\) \+\([0-9]\+\).*,\1:\2,p' \
    c_src/layers.txt)
RANKS := $(sort $(foreach l,$(LAYERS),$(lastword $(subst :, ,$l))))
folders_of = $(foreach l,$(filter $(addprefix %:,$1),$(LAYERS)),\
    $(firstword $(subst :, ,$l)))
ALL_FOLDERS := $(call folders_of,$(RANKS))
CORE_FOLDERS := $(call folders_of,0 1 2 3)
FOLDERS ?= $(ALL_FOLDERS)

UNKNOWN := $(filter-out $(ALL_FOLDERS),$(FOLDERS))
ifneq ($(UNKNOWN),)
$(error not in c_src/layers.txt: $(UNKNOWN))
endif

# main.c has no place in an archive.
sources = $(foreach f,$1,$(filter-out %/main.c,$(wildcard c_src/$f/*.c)))
objects = $(patsubst %.c,$B/%.o,$1)

SOURCES := $(call sources,$(filter-out keeper,$(ALL_FOLDERS)))
KEEPER_SOURCES := $(wildcard c_src/keeper/*.c)
CORE_OBJECTS := $(call objects,$(call sources,$(CORE_FOLDERS)))
WWW_FILES := $(sort $(wildcard c_src/node/dashboard/www/*.*))
SHELL_OBJECTS := $(filter-out $(CORE_OBJECTS),$(call objects,$(SOURCES))) $B/www.o
MAIN_OBJECT := $B/c_src/cli/main.o

# --- How to compile ----------------------------------------------------------

WARNINGS := -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wsign-conversion \
    -Wstrict-prototypes -Wmissing-prototypes -Wold-style-definition \
    -Wpointer-arith -Wcast-align -Wcast-qual -Wformat=2 -Wundef -Wvla \
    -Wwrite-strings -Wimplicit-fallthrough -Wswitch-enum
GCC_WARNINGS := -Wduplicated-cond -Wduplicated-branches -Wlogical-op
HARDENING := -fstack-protector-strong -fstack-clash-protection -fPIE \
    $(if $(filter x86_64-%,$(shell $(CC) -dumpmachine 2>/dev/null)),-fcf-protection)
# Line numbers are enough for their reports, and compile a quarter faster.
SANITIZE := -g1 -O1 -fno-omit-frame-pointer -fno-sanitize-recover=all

OPTIMIZE_plain := -g -O3 -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3 -Wnull-dereference
ifeq ($(IS_CLANG),)
WARNINGS += -Wcast-align=strict $(GCC_WARNINGS)
# The program is optimized as a whole: a call then costs a fifth less. The many
# small programs of the tests are linked from the same objects without that,
# which takes objects of both kinds; gcc alone makes these.
OPTIMIZE_plain += -flto -ffat-lto-objects
WHOLE_plain = \
    $(if $(filter %/quorate:yes,$@:$(LTO)),-flto=auto,-fno-lto)
# These folders are not on the path of a call, and would be compiled twice.
ifeq ($(MODE),plain)
$(call objects,$(call sources,$(filter cli%,$(ALL_FOLDERS)) alerts backup capacity outbound pki verify recovery \
    node/backups node/dashboard node/merging node/releases)): private HOT := -fno-lto
endif
endif
# As a dependency the program is compiled once on each machine, while somebody
# waits: without debug information and warnings, and only the folders on the
# path of a call are optimized as a whole.
OPTIMIZE_dependency := -pipe -O1 -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3
ifeq ($(MODE),dependency)
WARNINGS := -w
COLD_FOLDERS := alerts backup capacity outbound $(filter cli%,$(ALL_FOLDERS)) pki verify recovery json settings http \
    metrics security cluster store/snapshot node/monitoring node/merging node/membership \
    node/backups node/configuration node/releases \
    node/dashboard node/tracing node/partitions node/scheduling node/workers
WHOLE_dependency := -O2 $(if $(IS_CLANG)$(filter no,$(LTO)),,-flto=auto)
$(call objects,$(call sources,$(filter-out $(COLD_FOLDERS),$(ALL_FOLDERS)))): \
    private HOT := -O2 $(if $(IS_CLANG)$(filter no,$(LTO)),,-flto)
# Of the others, these only run when somebody asks.
$(call objects,$(call sources,$(filter cli%,$(ALL_FOLDERS)) pki verify recovery settings node/dashboard \
    node/monitoring)): private HOT := -Og
endif
# -Wnull-dereference sees ghosts in the checks that sanitizers insert.
OPTIMIZE_san := $(SANITIZE) -fsanitize=address,undefined
ifeq ($(MODE),san)
# Tests spend less time in these folders than the optimizer does.
$(call objects,$(call sources,$(filter cli%,$(ALL_FOLDERS)) $(filter node node/%,$(ALL_FOLDERS)))): \
    private HOT := -O0 $(if $(IS_CLANG),,-Wno-maybe-uninitialized)
endif
# The analyzer is for C at -O1; more inlining hides from it what it looks for.
OPTIMIZE_analyzer := -O1 -fanalyzer
OPTIMIZE_fuzz := $(SANITIZE) -fsanitize=fuzzer-no-link,address,undefined
ifeq ($(MODE),fuzz)
# clang knows fewer warnings, and means other things by some of them.
WARNINGS := -Wall -Wextra
HARDENING :=
endif
# Another compiler may know more warnings than those that were tried: they end
# tests and checks, and nobody else's build. Not among the flags that are
# remembered, so that `make test` uses what `make` has compiled.
WERROR ?= $(if $(filter test test-all test-changed test-rest check check-release unit,$(MAKECMDGOALS))$(filter-out \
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
CFLAGS := -std=c11 $(OPTIMIZE_$(MODE)) $(WARNINGS) $(HARDENING) $(EXTRA_CFLAGS)
# musl takes the default stack size of threads from the program; else it is 128 KiB.
LDFLAGS += $(if $(filter fuzz,$(MODE)),,-pie) -Wl,-z,relro,-z,now \
    -Wl,-z,noexecstack,-z,stack-size=1048576 -L$(EI)/lib
LDLIBS := -luv -llmdb -lssl -lcrypto -lei -lpthread -lm -ldl

# A sign of life with each fiftieth file, since all of them take minutes.
progress = $(eval COMPILED += $@)$(if $(filter %00 %50,0$(words \
    $(COMPILED))),$(info quorate: compiled $(words $(COMPILED)) files of C, \
    of $(words $(SOURCES))))
compile = $(Q)$(CC) $(CPPFLAGS) $1 $(CFLAGS) $(HOT) \
    $(if $(filter yes,$(WERROR)),-Werror) -MMD -MP -c -o $@ $<
archive = $(Q)rm -f $@; $(AR) rcs $@ $(filter %.o,$^)
link = $(Q)$(CC) $(CFLAGS) $(WHOLE_$(MODE)) $(LDFLAGS) $1 -o $@ \
    $(filter %.o,$^) $(filter-out $(LLHTTP_ARCHIVE),$(filter %.a,$^)) $2 \
    $(LLHTTP_ARCHIVE) $(LDLIBS)

# A list that changes its time only when it changes: what depends on it is
# made anew when a file or a flag comes or goes.
# The test runner starts several makes at once, so each has its own temporary file.
remember = $(Q)mkdir -p $(@D); new=$@.$$$$.new; printf '%s\n' $1 >$$new; \
    if cmp -s $$new $@; then rm $$new; else mv $$new $@; fi

.PHONY: FORCE
FORCE:
$B/flags: FORCE
	$(call remember,'$(CC) $(CPPFLAGS) $(CFLAGS)')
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
# Optional libraries (c_src/io/library.h): the files that ask for one are compiled
# again when its header comes or goes.
OPTIONAL_HEADERS := curl/curl.h zstd.h
$B/optional: FORCE | deps-build
	$(call remember,"$$(printf '\043if __has_include(<%s>)\n1\n\043else\n0\n\043endif\n' \
	    $(OPTIONAL_HEADERS) | $(CC) $(CPPFLAGS) -E -P -xc -)")
$(call objects,$(shell grep -rl --include='*.c' HAS_LIB c_src)): $B/optional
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
$B/c_src/base/version.o: private HOT = -DQUORATE_RELEASE='"$(VERSION)"' \
    -DQUORATE_COMMIT="\"$$(cat $B/commit)\"" -DQUORATE_EI='"$(EI_VERSION)"'
# The files of the dashboard are part of the program, as arrays of bytes: without
# indentation and lines of comments, but with the same line numbers.
$B/www.list: FORCE
	$(call remember,$(WWW_FILES))
$B/www.c: $(WWW_FILES) $B/www.list
	$(Q){ echo '#include "http/site.h"'; \
	    echo 'const struct http_file dashboard_files[] = {'; \
	    for file in $(WWW_FILES); do \
	        sed -e 's/^ *//' -e '1!s,^//.*,,' "$$file" >$@.file; \
	        echo "{\"/$${file##*/}\", (const uint8_t[]){"; \
	        od -An -v -tu1 $@.file | sed 's/[0-9][0-9]*/&,/g'; \
	        echo "}, $$(wc -c <$@.file)},"; \
	    done; echo '{0}};'; } >$@; rm $@.file
$B/www.o: $B/www.c c_src/http/site.h $B/flags | deps-build
	$(call compile)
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
    '_Static_assert(SCMP_ACT_NOTIFY && sizeof(long) == 8, "");' | \
    $(CC) $(CPPFLAGS) $(EXTRA_CFLAGS) -fsyntax-only -xc - 2>/dev/null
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
	$(Q)MIX_ENV=prod $(outside) mix compile

# --- Installation --------------------------------------------------------------

PREFIX ?= /usr/local
TO = $(DESTDIR)$(PREFIX)

PROGRAMS := priv
# The manual page is made from the help of a program that runs on this machine.
HELP_FROM := $(PROGRAMS)/quorate

.PHONY: install deb dist dist-test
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
dist-test: dist erl
	+$(Q)test/packages/dist/shipped $(VERSION)
	$(Q)test/packages/dist/run $(VERSION)

# --- Unit tests --------------------------------------------------------------

UNIT_SOURCES := $(foreach f,$(FOLDERS),$(wildcard test/unit/$f/*_test.c))
UNIT_TESTS := $(patsubst %.c,$B/%,$(UNIT_SOURCES))
UNIT_OBJECTS := $B/www.o $(call objects,$(SOURCES) \
    $(wildcard test/lib/*.c test/bench/replay/*.c test/sim/*.c) \
    $(filter-out %_test.c,$(foreach f,$(ALL_FOLDERS),$(wildcard test/unit/$f/*.c))))

$B/test/%.o: test/%.c $B/flags | deps-unit
	@mkdir -p $(@D)
	$(call compile,-Itest)
# Optimizing a test takes four times as long as compiling it, and gains nothing.
# Without it gcc takes a buffer that is filled later for an uninitialized one.
UNOPTIMIZED := -O0 -U_FORTIFY_SOURCE $(if $(IS_CLANG),,-fno-lto -Wno-maybe-uninitialized)
$(UNIT_TESTS:%=%.o): private CFLAGS += $(UNOPTIMIZED)

# A program takes from it what it refers to.
UNIT_ARCHIVE := $B/unit.a
$(UNIT_ARCHIVE).list: FORCE
	$(call remember,$(UNIT_OBJECTS) $(UNIT_LDFLAGS))
$(UNIT_ARCHIVE): $(UNIT_OBJECTS) $(UNIT_ARCHIVE).list
	$(archive)
# The tests of a folder are one program, `tests`, and NAME_test is a link to it. These files
# replace functions of the C library or take arguments, so each is a program of its own.
UNIT_APART := $(filter $(addprefix $B/test/unit/,$(addsuffix _test,base/mem io/peers_crossing \
    node/random store/snapshot/snapshots $(addprefix store/wal/wal_,cut direct failure) \
    $(addprefix store/state/state_,db_disk format pacing power recent values))),$(UNIT_TESTS))
UNIT_LINKS := $(filter-out $(UNIT_APART),$(UNIT_TESTS))
UNIT_SHARED := $(addsuffix tests,$(sort $(dir $(UNIT_LINKS))))
$(UNIT_LINKS:%=%.o): private CPPFLAGS += -DUNIT_NAME='"$(basename $(@F))"'
$(foreach t,$(UNIT_LINKS),$(eval $(dir $t)tests: $t.o)$(eval $t: $(dir $t)tests))
# nm would load the plugins of each compiler, and take ten times as long.
$(UNIT_LINKS):
	$(Q)if readelf -sW $@.o | grep -w -e GLOBAL -e WEAK | grep -v -e ' UND ' -e __odr_asan; then \
	    echo "$@.o defines the above for its whole folder; add it to UNIT_APART"; exit 1; fi
	$(Q)ln -sf tests $@
$(UNIT_SHARED): $B/test/lib/system/unit_main.o
# The simulator takes the place of the C library's functions for files.
SIM_CALLS := $B/test/sim/system/calls.o
$(filter $B/test/unit/raft/%,$(UNIT_SHARED)): $(SIM_CALLS)
# They start hundreds of members.
$(filter $B/test/unit/node/%,$(UNIT_SHARED)): $B/test/lib/system/no_sync.o
# A pause of the machine is to begin no election, and to end no lease or handshake.
$(filter $B/test/unit/node/% %/io/peers_crossing_test,$(UNIT_SHARED) $(UNIT_APART)): \
    $B/test/lib/system/steady_clock.o
# gold links these programs in a third of the time.
UNIT_LDFLAGS := $(if $(shell command -v ld.gold),-fuse-ld=gold)
# Most of a link is copying debug information. Sanitizers need it for their reports.
ifeq ($(MODE)$(DEBUG),plain)
UNIT_LDFLAGS += -Wl,--strip-debug
endif
$(UNIT_APART): %: %.o
$(UNIT_APART) $(UNIT_SHARED): $(UNIT_ARCHIVE) $B/link
	$(call link,$(UNIT_LDFLAGS),-lcmocka)

.PHONY: unit unit-programs
unit-programs: $(UNIT_TESTS)
unit: deps-unit
	$(Q)ONLY=$(if $(filter san,$(MODE)),unit-san,unit) $(runner) unit test

# --- Simulation --------------------------------------------------------------

# SEED alone runs that seed again, and shrinks what fails.
SEEDS ?= $(if $(SEED),1,1000)
SIM_OBJECTS := $(call objects,$(wildcard test/sim/*.c test/sim/program/*.c))
$B/sim/sim: $(SIM_OBJECTS) $(SIM_CALLS) $B/libquorate_shell.a \
    $B/libquorate_core.a $B/link
	@mkdir -p $(@D)
	$(call link)
# Its objects replace single functions of the archives (test/sim/eviction/world.h).
EVICTION_OBJECTS := $(call objects,$(wildcard test/sim/eviction/*.c))
$(EVICTION_OBJECTS): private CFLAGS += $(UNOPTIMIZED)
EVICTION_INPUTS := $(EVICTION_OBJECTS) $B/test/lib/system/no_sync.o
$B/sim/eviction: $(EVICTION_INPUTS) $B/libquorate_shell.a $B/libquorate_core.a $B/link
	@mkdir -p $(@D)
	$(call link,$(UNIT_LDFLAGS) -z muldefs)

.PHONY: sim-eviction eviction-program eviction-mutations raft-mutations
.PHONY: sim sim-mutations erl-mutations unit-mutations deploy-mutations chaos-mutations
sim: $B/sim/sim
	$(Q)$B/sim/sim '$(or $(SEED),0)' '$(SEEDS)'
eviction-program: $B/sim/eviction
sim-eviction: $B/sim/eviction
	$(Q)$B/sim/eviction '$(or $(SEED),0)' '$(SEEDS)'
eviction-mutations: $B/sim/eviction
	$(Q)test/sim/eviction/mutations.sh \
	    '$(CC) $(CPPFLAGS) $(CFLAGS) -fno-lto $(LDFLAGS) $(UNIT_LDFLAGS) -z muldefs $(EVICTION_INPUTS)' \
	    '$B/libquorate_shell.a $B/libquorate_core.a $(LLHTTP_ARCHIVE) $(LDLIBS)'
sim-mutations: raft-mutations eviction-mutations
raft-mutations: deps-unit
	$(Q)test/sim/mutations.sh '$B/sim'
erl-mutations: deps-long all erl $B/libquorate_shell.a
	$(Q)test/erl/mutations.sh \
	    '$(CC) $(CPPFLAGS) $(CFLAGS) -fno-lto $(LDFLAGS) -z muldefs $(MAIN_OBJECT)' \
	    '$B/libquorate_shell.a $B/libquorate_core.a $(LLHTTP_ARCHIVE) $(LDLIBS)'
chaos-mutations: deps-chaos deps-postgres all erl
	$(Q)test/chaos/mutations.sh
deploy-mutations: deps-chaos deps-postgres all erl
	$(Q)test/chaos/deploy/mutations.sh
unit-mutations: unit-programs
	$(Q)test/unit/mutations.sh

# --- Replay ------------------------------------------------------------------

REPLAY_OBJECTS := $(call objects,$(wildcard test/bench/replay/*.c \
    test/bench/replay/program/*.c))
$B/replay/replay: $(REPLAY_OBJECTS) $B/libquorate_core.a $B/link
	@mkdir -p $(@D)
	$(call link)

.PHONY: replay
replay: $B/replay/replay
	$(Q)$B/replay/replay test/bench/replay/data $(PLOT)

# --- Fuzzing -----------------------------------------------------------------

# test/fuzz/NAME_fuzz.c has LLVMFuzzerTestOneInput; test/fuzz/corpus/NAME has
# what it begins with.
FUZZ_NAMES := $(patsubst test/fuzz/%_fuzz.c,%,$(wildcard test/fuzz/*_fuzz.c))
T ?= $(FUZZ_NAMES)
FUZZ_PROGRAMS := $(FUZZ_NAMES:%=$B/fuzz/%)
$(FUZZ_PROGRAMS): $B/test/lib/signals.o
ifeq ($(MODE),fuzz)
$(FUZZ_PROGRAMS): $B/fuzz/%: $B/test/fuzz/%_fuzz.o $B/libquorate_shell.a \
    $B/libquorate_core.a $B/link
	@mkdir -p $(@D)
	$(call link,-fsanitize=fuzzer)
else
$(FUZZ_PROGRAMS): $B/fuzz/%: $B/test/fuzz/%_fuzz.o $B/test/fuzz/replay.o \
    $B/libquorate_shell.a $B/libquorate_core.a $B/link
	@mkdir -p $(@D)
	$(call link)
endif

.PHONY: fuzz fuzz-programs fuzz-replay
fuzz-programs: $(FUZZ_PROGRAMS)
fuzz: deps-fuzz
	$(Q)$(MAKE) MODE=fuzz fuzz-programs
	$(Q)test/check/fuzz.sh run '$(BUILD)/fuzz' '$(SECS)' $(T)
fuzz-replay: deps-unit
	$(Q)ONLY=fuzz $(runner) fuzz long

# --- Measurements in C ---------------------------------------------------------

# test/bench/NAME_bench.c measures one part alone.
BENCH_PROGRAMS := $(patsubst test/bench/%.c,$B/bench/%,\
    $(wildcard test/bench/*_bench.c))
$(BENCH_PROGRAMS): $B/bench/%: $B/test/bench/%.o $(SHELL_OBJECTS) \
    $B/libquorate_core.a $B/link
	@mkdir -p $(@D)
	$(call link,,$(if $(filter upsert_bench,$*),-lpq))
.PHONY: bench-programs
bench-programs: $(BENCH_PROGRAMS)

# --- A node for tests ----------------------------------------------------------

# test/lib/peer: the distribution peer alone, with functions for tests.
PEER_SOURCES := $(wildcard test/lib/peer/*.c) test/lib/signals.c
$B/peer/quorate_peer: $(call objects,$(PEER_SOURCES)) $(SHELL_OBJECTS) \
    $B/libquorate_core.a $B/link
	@mkdir -p $(@D)
	$(call link)

# --- The event loop ------------------------------------------------------------

# test/lib/turns: the longest piece of work on it, measured from outside.
TURNS_PROGRAMS := $B/turns/turns.so $B/bench/snapshot_bench
$B/turns/turns.so: test/lib/turns/turns.c $B/flags
	@mkdir -p $(@D)
	$(Q)$(CC) $(CPPFLAGS) -std=c11 -O2 $(WARNINGS) -fPIC -shared -o $@ $< -ldl

# --- Chaos ---------------------------------------------------------------------

CHAOS_PROGRAMS := $B/chaos/preload.so $B/chaos/delay
erl-mutations chaos-mutations: $(CHAOS_PROGRAMS)
$B/chaos/preload.so: test/chaos/preload.c $B/flags
	@mkdir -p $(@D)
	$(Q)$(CC) $(CPPFLAGS) -std=c11 -O2 $(WARNINGS) -fPIC -shared -o $@ $< -ldl
$B/chaos/delay: $B/test/chaos/delay.o $B/link
	@mkdir -p $(@D)
	$(call link)

# --- Everything that must pass -----------------------------------------------

# They use the same folders: asked for together, they run one after another.
ifneq ($(word 2,$(filter test test-all test-changed test-rest check check-release demo demo-freeze demo-restore demo-release bench chaos fuzz erl instructions interop,$(MAKECMDGOALS))),)
.NOTPARALLEL:
endif

.PHONY: test test-all test-changed test-rest check demo soak chaos bench analyzer core
core: $B/libquorate_core.a
analyzer: $(CORE_OBJECTS)
# test/jobs.config has the jobs of each tier. They build what they alone need.
# The runner first installs the packages of the jobs that are selected.
runner = $(outside) QUORATE_EBIN='$(CURDIR)/$(EBIN)' DEPS=no \
    INSTALL_WITH='$(if $(filter no,$(DEPS)),,.ci/deps.sh)' test/runner/run
TESTED := deps-test all erl $B/peer/quorate_peer $(TURNS_PROGRAMS) \
    $(CHAOS_PROGRAMS)
test test-all chaos: export QUORATE_TEST_PARTITIONED := $(PARTITIONED)
ifeq ($(STORE),postgres)
test test-all chaos: export QUORATE_TEST_STORE := postgres
ifeq ($(ONLY)$(SUITE),)
test test-all: export SUITE := $(addsuffix _SUITE,state ownership history \
    history_cluster server update conflict sleeping backup)
endif
endif
test: $(TESTED)
	$(Q)$(runner) $@ test
test-all: $(TESTED)
	$(Q)$(runner) $@ test long
# What .ci/run runs after `make test`.
test-rest: $(TESTED)
	$(Q)$(runner) $@ ci check
test-changed: $(TESTED)
	$(Q)jobs=$$(test/runner/changed $(BASE)); echo "test-changed: $${jobs:-no further jobs}"; \
	    [ -z "$$jobs" ] || ONLY=$$jobs $(runner) $@ long
check: deps-check all erl
	$(Q)$(runner) $@ check
.PHONY: check-release models
# What has passed counts until a file changes, unless KEEP_PASSED=1.
sources_sum = $(shell git ls-files -z --cached --others --exclude-standard | \
    LC_ALL=C sort -z | xargs -0 cat 2>/dev/null | cksum | tr ' ' -)
# Several jobs link against this archive, and must not build it at the same time.
check-release: $(TESTED) $B/libquorate_shell.a
	$(Q)test/runner/seeded '_build/check-release/$(sources_sum)' \
	    env QUORATE_REQUIRE_NETNS=1 QUORATE_REQUIRE_OTP27=1 $(runner) $@ long check release
models: deps-models
	$(Q)ONLY=$(or $(ONLY),models) $(runner) $@ check release
demo chaos: $(if $(filter postgres,$(STORE))$(FAILOVER),deps-postgres)
demo: all erl
	$(Q)TLS='$(TLS)' EPMD='$(EPMD)' STAY='$(STAY)' STORE='$(STORE)' \
	    QUORATE_EBIN='$(CURDIR)/$(EBIN)' test/manual/demo/run
.PHONY: demo-freeze
demo-freeze: all erl
	$(Q)$(if $(ROUNDS),ROUNDS='$(ROUNDS)') $(if $(PARTS),PARTS='$(PARTS)') \
	    QUORATE_EBIN='$(CURDIR)/$(EBIN)' test/manual/demo/freeze
.PHONY: demo-restore
demo-restore: all erl
	$(Q)QUORATE_EBIN='$(CURDIR)/$(EBIN)' test/manual/demo/story quorate_restore
.PHONY: demo-release
demo-release: all erl
	$(Q)QUORATE_EBIN='$(CURDIR)/$(EBIN)' test/manual/demo/story quorate_deploy
soak: all erl deps-suites
	$(Q)$(if $(filter command line environment,$(origin SECS)),SECS='$(SECS)') \
	    $(if $(MESSAGES),MESSAGES='$(MESSAGES)') \
	    QUORATE_EBIN='$(CURDIR)/$(EBIN)' test/chaos/soak/run
ifeq ($(FORM),1)
RUNS ?= $(if $(SEED),1,100)
chaos: deps-suites all erl
	$(Q)SEED=$(or $(SEED),$$RANDOM) FORMS='$(RUNS)' LIMIT=86400 V=1 \
	    SUITE=forming_SUITE CASE=one_cluster_in_the_end $(runner) chaos test
else ifeq ($(ZONES),1)
chaos: deps-suites all erl
	$(Q)SEED=$(or $(SEED),$$RANDOM) ORDERS='$(or $(RUNS),20)' LIMIT=86400 V=1 \
	    SUITE=zones_SUITE CASE=any_zone_can_be_lost $(runner) chaos test
else ifeq ($(AGENT),1)
chaos: all erl deps-chaos
	$(Q)$(if $(SEED),SEED='$(SEED)') QUORATE_EBIN='$(CURDIR)/$(EBIN)' test/chaos/agent/run
else ifeq ($(DEPLOY),1)
chaos: all erl deps-chaos
	$(Q)$(if $(SEED),SEED='$(SEED)') QUORATE_EBIN='$(CURDIR)/$(EBIN)' test/chaos/deploy/run
else
chaos: all erl deps-chaos $(CHAOS_PROGRAMS)
	$(Q)$(if $(filter command line environment,$(origin SECS)),SECS='$(SECS)') \
	    $(if $(SEED),SEED='$(SEED)') OPTIONAL='$(OPTIONAL)' QUORATE_EBIN='$(CURDIR)/$(EBIN)' \
	    QUORATE_CHAOS_PROGRAMS='$(CURDIR)/$B/chaos' test/chaos/run
endif
bench: deps-bench $(TESTED) bench-programs
	$(Q)QUORATE_EBIN='$(CURDIR)/$(EBIN)' \
	    QUORATE_BENCH_PROGRAMS='$(CURDIR)/$B/bench' test/bench/run

# For test/packages/portable/run.
.PHONY: syntax
syntax:
	$(Q)$(CC) $(CPPFLAGS) $(CFLAGS) -Werror -fsyntax-only $(SOURCES) c_src/cli/main.c \
	    $$($(can_build_keeper) && echo $(KEEPER_SOURCES))

.PHONY: packages-test
packages-test: all erl deps-packaging
	$(Q)test/packages/run all

.PHONY: docs
docs:
	$(Q)CC='$(CC)' test/check/tables.sh write

# docs/reference/interop.md says what its suite sees; a run that sees something else fails.
.PHONY: interop
interop: deps-suites all erl $B/peer/quorate_peer
	$(Q)QUORATE_WRITE_INTEROP=1 SUITE=interop_SUITE $(runner) interop long

.PHONY: instructions
instructions: all deps-instructions
	$(Q)test/bench/instructions

# With the flags of the plain build, also for the tests.
compile_commands.json: FORCE
	$(Q)find c_src test -name '*.c' | sort | awk -v flags='$(CPPFLAGS) -Itest -std=c11' '{ \
	    printf "%s{\"directory\": \"$(CURDIR)\", \"file\": \"%s\", ", NR == 1 ? "[" : ",\n", $$0; \
	    printf "\"command\": \"$(CC) %s -c %s\"}", flags, $$0 } END { print "]" }' >$@

.PHONY: clean clean-c help
clean-c:
	$(Q)rm -rf $(BUILD) priv/quorate priv/quorate-keeper priv/program-missing \
	    priv/x86_64 priv/aarch64 priv/*.a _build/libquorate_core.a
clean: clean-c
	$(Q)rm -rf _build
help: export HELP := $(HELP)
help:
	@echo "$$HELP"

-include $(patsubst %.o,%.d,$(UNIT_OBJECTS) $(CORE_OBJECTS) $(SHELL_OBJECTS) \
    $(SIM_OBJECTS) $(EVICTION_OBJECTS) $(REPLAY_OBJECTS) $(MAIN_OBJECT) $(UNIT_TESTS:%=%.o) \
    $(call objects,$(KEEPER_SOURCES) $(wildcard test/fuzz/*.c test/bench/*.c \
    test/lib/peer/*.c)))
