package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// These programs of a handoverLoad rely on data that they have not synced.

// addWAL commits to a database whose index is a shared mapping.
func (l *handoverLoad) addWAL() {
	run, rows := console(l.t), 0
	sh(l.t, l.Dir, `mkdir wal; sqlite3 wal/db 'pragma journal_mode=wal; create table t(data)'`)
	const insert = "insert into t values(randomblob(9000));"
	l.add("SQLite with a WAL", func() error {
		rows += 5
		got, err := run(`sqlite3 -bail %s/wal/db 'pragma synchronous=normal; %s select count(*) from t'`, l.Dir, strings.Repeat(insert, 5))
		return wantOutput(got, err, fmt.Sprintln(rows))
	}, func() {
		got, err := run(`sqlite3 %s/wal/db 'pragma integrity_check; select count(*) from t'`, l.other.Dir)
		check(l.t, wantOutput(got, err, fmt.Sprintf("ok\n%d\n", rows)))
	})
}

func wantOutput(got string, err error, want string) error {
	if err == nil && got != want {
		return fmt.Errorf("it prints %q, want %q", got, want)
	}
	return err
}

// addMove moves trees from a local disk, so that the mount has their only copy.
func (l *handoverLoad) addMove() {
	run, local, trees := console(l.t), l.t.TempDir(), 0
	sh(l.t, local, `mkdir -p tree/sub "$1"/moved; for i in {1..9}; do head -c $((i * i * 3000)) /dev/urandom >tree/sub/$i; done; ln -s sub tree/link`, l.Dir)
	l.add("mv", func() error {
		trees++
		return errorOf(run(`cd %s && cp -a tree next && mv next %s/moved/%d`, local, l.Dir, trees))
	}, func() {
		check(l.t, errorOf(run(`for i in $(seq %d); do diff -r %s/tree %s/moved/$i || exit; done`, trees, local, l.other.Dir)))
	})
}

// addPipeline replaces a file by its conversion, in a shell that ignores the result of close.
func (l *handoverLoad) addPipeline() {
	run := console(l.t)
	sh(l.t, l.Dir, `mkdir dash; seq 30000 >dash/a`)
	l.add("dash", func() error {
		return errorOf(run(`cd %s/dash && dash -ec 'cat <a | tac >b && rm a; tac <b | cat >a && rm b; seq 30000 | cmp - a'`, l.Dir))
	}, func() { check(l.t, errorOf(run(`seq 30000 | cmp - %s/dash/a`, l.other.Dir))) })
}

// addPostgreSQL updates a table that exceeds the server's buffers, in a full run on a machine that has one.
func (l *handoverLoad) addPostgreSQL() {
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	if !need.Full() || len(installed) == 0 {
		l.t.Log("PostgreSQL takes no part")
		return
	}
	address, err := harness.FreeAddress()
	check(l.t, err)
	for dir := l.Dir; dir != os.TempDir(); dir = filepath.Dir(dir) {
		check(l.t, os.Chmod(dir, 0o755))
	}
	run, updates := console(l.t), 0
	_, port, _ := strings.Cut(address, ":")
	as := fmt.Sprintf("cd /; setpriv --reuid nobody --regid nogroup --clear-groups env PGDATA=%s/pg PGHOST=127.0.0.1 PGPORT=%s %s/", l.Dir, port, installed[0])
	check(l.t, errorOf(run(`install -d -o nobody -m 700 %[1]s/pg && %[2]sinitdb -k -N && %[2]spg_ctl -w -l %[1]s/pg/log start`+
		` -o '-c listen_addresses=127.0.0.1 -c unix_socket_directories= -c shared_buffers=1MB -c restart_after_crash=off'`, l.Dir, as)))
	l.t.Cleanup(func() { _ = exec.Command("sh", "-c", as+"pg_ctl -w -m immediate stop").Run() }) // unless it has stopped
	query := func(sql string) (string, error) {
		return run(`%spsql -qAt -v ON_ERROR_STOP=1 postgres -c "%s"`, as, sql)
	}
	check(l.t, errorOf(query("create table t as select id, 0 paid, repeat('x', 200) pad from generate_series(1, 6000) id")))
	l.add("PostgreSQL", func() error {
		updates++
		got, err := query(fmt.Sprintf("update t set paid = paid + 1 where id %% 10 = %d; select sum(paid) from t", updates%10))
		return wantOutput(got, err, fmt.Sprintln(600*updates))
	}, func() {
		check(l.t, errorOf(run(`%[1]spg_ctl -w stop && %[1]spg_checksums --check`, as)))
	})
}
