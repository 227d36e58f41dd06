#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Installs the package in /srv and uses its service, as docs/operations/standalone.md says.
# Runs as root in a system of its own (`boot`). The last line is `service: done`.
set -euo pipefail
export HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive
trap 'journalctl --no-pager -u "quorate*" | tail -n 30' ERR

await() { # WHAT COMMAND...
    local what=$1 tries=0
    shift
    until "$@" >/dev/null 2>&1; do
        sleep 0.1
        tries=$((tries + 1))
        [ "$tries" -lt 300 ] || { echo "not within 30 s: $what"; return 1; }
    done
}
has_quorum() {
    quorate status --config /etc/quorate/quorate.conf | grep -q -E '^quorum +yes'
}

dpkg -i /srv/quorate_*.deb
# It waits for its settings, and is no failure meanwhile.
[ "$(systemctl is-active quorate)" = inactive ]

install -D -m 644 /usr/share/quorate/quorate.conf /etc/quorate/quorate.conf
sed -i 's/^#name = .*/name = quorate@127.0.0.1/
    s/^#listen = .*/listen = 127.0.0.1:4370/' /etc/quorate/quorate.conf
quorate cookie new --file /etc/quorate/cookie
chown quorate: /etc/quorate/cookie
systemctl restart quorate
# The disk of this system is an overlay.
quorate init --config /etc/quorate/quorate.conf --force
await 'a quorum' has_quorum
[ "$(stat -c '%U %a' /var/lib/quorate)" = 'quorate 700' ]
systemctl reload quorate

# The units for backups need no file of settings, as beside an embedded member.
[ "$(systemctl is-enabled quorate-backup.timer)" = disabled ]
install -d -o quorate /var/backups/quorate
quorate cookie new --file /etc/quorate/backup.key
chown quorate: /etc/quorate/backup.key
cat >/etc/quorate/backup.env <<END
BACKUP_URL=/var/backups/quorate
BACKUP_KEY_FILE=/etc/quorate/backup.key
QUORATE_TARGET=quorate@127.0.0.1=127.0.0.1:4370
QUORATE_COOKIE_FILE=/etc/quorate/cookie
END
mv /etc/quorate/quorate.conf /etc/quorate/away
systemctl start quorate-backup
systemctl start quorate-drill
mv /etc/quorate/away /etc/quorate/quorate.conf

# A worker of another user that hangs is ended by the member, which takes the
# capability that its unit leaves it.
cookie=$(cat /etc/quorate/cookie)
cat >/tmp/worker.config <<END
[{quorate, [{member, {existing, ['quorate@127.0.0.1']}}]}].
END
HOME=/tmp setpriv --reuid=nobody --regid=nogroup --clear-groups \
    erl -noshell -name worker@127.0.0.1 -setcookie "$cookie" -pa /srv/ebin \
    -config /tmp/worker -eval '{ok, _} = application:ensure_all_started(quorate)' &
worker=$!
has_worker() {
    quorate workers --config /etc/quorate/quorate.conf | grep -q worker@127.0.0.1
}
await 'the worker' has_worker
kill -STOP "$worker"
is_gone() { ! kill -0 "$worker" || grep -q '^State:.Z' "/proc/$worker/status"; }
await 'the end of a worker that hangs' is_gone

# What the manual has for alerts, as far as it is for the host. A search that finds nothing is
# no fault.
/srv/runbook.sh /srv/runbook.md host | while IFS= read -r line; do
    rc=0
    bash -o pipefail -c "$line" >/tmp/output 2>&1 </dev/null || rc=$?
    if [ "$rc" != 0 ] && ! { [ "$rc" = 1 ] && [[ $line = *'| grep '* ]]; }; then
        echo "$line: exit code $rc: $(cat /tmp/output)"
        exit 1
    fi
done
await 'a quorum after the runbook' has_quorum

# One whose loop stands still is started again, after less time than the unit has.
mkdir -p /etc/systemd/system/quorate.service.d
printf '[Service]\nWatchdogSec=4\n' >/etc/systemd/system/quorate.service.d/test.conf
systemctl daemon-reload
systemctl restart quorate
sleep 5
[ "$(systemctl show -P NRestarts quorate)" = 0 ]
systemctl kill --signal=STOP quorate
is_started_again() { [ "$(systemctl show -P NRestarts quorate)" = 1 ]; }
await 'the watchdog' is_started_again
await 'a quorum after the watchdog' has_quorum

# Killed, it is started again.
systemctl kill --signal=KILL quorate
await 'a quorum after SIGKILL' has_quorum

dpkg -r quorate
[ ! -e /usr/bin/quorate ]
[ "$(systemctl is-active quorate)" != active ]
echo 'service: done'
