// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package databases tests rocketd/once with real databases. This file starts them.
package databases

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"rocketd/conformance/target"
	"rocketd/once"
)

// dialects is keyed by database/sql driver name.
var dialects = map[string]once.Dialect{"pgx": once.PostgreSQL, "mysql": once.MySQL, "sqlite": once.SQLite}

// server is a database server. Each test gets an empty database on it.
type server struct {
	name, driver string
	source       string // data source name, with %s for the database name
	admin        *sql.DB
	made         atomic.Int32
}

// database has a table with one account, which the tests' message handlers add to.
type database struct {
	*sql.DB
	server *server
	source string
	table  *once.Table
}

func open(t *testing.T, driver, source string) *sql.DB {
	db, err := sql.Open(driver, source)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func (s *server) newDatabase(t *testing.T) *database {
	name := fmt.Sprint("shop", s.made.Add(1))
	if s.admin != nil {
		execute(t, s.admin, "CREATE DATABASE "+name)
	}
	d := &database{server: s, source: fmt.Sprintf(s.source, name)}
	d.DB = open(t, s.driver, d.source)
	d.table = once.New(d.DB, dialects[s.driver])
	execute(t, d.DB, "CREATE TABLE account (cents BIGINT)", "INSERT INTO account VALUES (0)")
	require.NoError(t, d.table.Create(t.Context()))
	return d
}

func execute(t *testing.T, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := db.Exec(statement)
		require.NoError(t, err, statement)
	}
}

func (d *database) cents(t *testing.T) (cents int) {
	require.NoError(t, d.QueryRow("SELECT cents FROM account").Scan(&cents))
	return cents
}

func add(cents int) func(*sql.Tx) error {
	return func(tx *sql.Tx) error {
		_, err := tx.Exec(fmt.Sprint("UPDATE account SET cents = cents + ", cents))
		return err
	}
}

func startSQLite(t *testing.T) *server {
	return &server{name: "SQLite", driver: "sqlite",
		source: "file:" + t.TempDir() + "/%s?_pragma=busy_timeout(300000)&_pragma=journal_mode(WAL)&_pragma=synchronous(OFF)"}
}

func startPostgreSQL(t *testing.T) *server {
	bin := filepath.Dir(find(t, "postgres", "/usr/lib/postgresql/*/bin", "postgresql"))
	dir, port := dirAndPort(t)
	s := &server{name: "PostgreSQL", driver: "pgx", source: "postgresql://127.0.0.1:" + port + "/%s?user=shop&sslmode=disable"}
	s.run(t, dir, "postgres",
		exec.Command(bin+"/initdb", "-D", "data", "-U", "shop", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"),
		exec.Command(bin+"/postgres", "-D", "data", "-h", "127.0.0.1", "-p", port, "-k", "", "-F"))
	return s
}

func startMariaDB(t *testing.T) *server {
	install, serve := find(t, "mariadb-install-db", "/usr/bin", "mariadb-server"), find(t, "mariadbd", "/usr/sbin", "mariadb-server")
	dir, port := dirAndPort(t)
	// clientFoundRows is the default of the JDBC drivers.
	s := &server{name: "MariaDB", driver: "mysql", source: "root@tcp(127.0.0.1:" + port + ")/%s?clientFoundRows=true"}
	both := []string{"--no-defaults", "--datadir=" + dir + "/data", "--innodb-log-file-size=8M", "--innodb-flush-log-at-trx-commit=0"}
	s.run(t, dir, "mysql",
		exec.Command(install, append(both, "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve")...),
		exec.Command(serve, append(both, "--bind-address=127.0.0.1", "--port="+port, "--socket="+dir+"/socket", "--character-set-server=utf8mb4")...))
	return s
}

// find locates a program in the directories of its Debian package, or else on the PATH.
func find(t *testing.T, program, folders, debianPackage string) string {
	if found, _ := filepath.Glob(filepath.Join(folders, program)); len(found) > 0 {
		return found[0]
	}
	path, err := exec.LookPath(program)
	if err != nil {
		require.Empty(t, os.Getenv("CI"), "%s is missing: .ci/install installs it", program)
		t.Skipf("skipped: %s is not on the PATH; Debian's package %s has it", program, debianPackage)
	}
	return path
}

// dirAndPort returns a free port and a directory that other users can access, unlike t.TempDir.
func dirAndPort(t *testing.T) (dir, port string) {
	dir, err := os.MkdirTemp("/tmp", "rocketd-database-")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	free, err := target.FreePort()
	require.NoError(t, err)
	return dir, strconv.Itoa(free)
}

// run initializes and starts a database server, and waits until the database named first accepts connections.
func (s *server) run(t *testing.T, dir, first string, setUp, serve *exec.Cmd) {
	process := &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT}
	if os.Getuid() == 0 { // database servers do not run as root
		const nobody = 65534
		require.NoError(t, os.Chown(dir, nobody, nobody))
		process.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	for _, cmd := range []*exec.Cmd{setUp, serve} {
		cmd.Dir, cmd.SysProcAttr, cmd.Stderr = dir, process, t.Output()
		cmd.Env = append(os.Environ(), "TMPDIR="+dir)
	}
	require.NoError(t, setUp.Run())
	require.NoError(t, serve.Start())
	t.Cleanup(func() {
		serve.Process.Signal(syscall.SIGQUIT)
		serve.Wait()
	})
	s.admin = open(t, s.driver, fmt.Sprintf(s.source, first))
	require.Eventually(t, func() bool { return s.admin.Ping() == nil }, target.WaitTimeout, 20*time.Millisecond, "%s accepts connections", s.name)
}
