// SPDX-License-Identifier: Apache-2.0

package once

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"maps"
	"strings"
	"sync"
	"testing"
)

// fakeDB is an in-memory database/sql driver that understands the statements of the PostgreSQL dialect and
// "UPDATE counter". Transactions are serializable: each holds the lock and keeps a snapshot.
// conformance/databases tests the SQL itself against real databases.
type fakeDB struct {
	ignoreCase, noUniqueKey, noRollback bool // faults of a wrongly defined table
	commitErr                           error

	mu sync.Mutex
	fakeState
}

type fakeState struct {
	hasTable bool
	doneAt   map[[2]string]int64 // by group and id
	counter  int
}

// OpenFakeDB returns an empty database for the examples.
func OpenFakeDB() *sql.DB {
	return sql.OpenDB(&fakeDB{doneAt: map[[2]string]int64{}})
}

func openFake(t *testing.T, fake *fakeDB) *Table {
	fake.doneAt = map[[2]string]int64{}
	db := sql.OpenDB(fake)
	t.Cleanup(func() { _ = db.Close() })
	return New(db, PostgreSQL)
}

func (db *fakeDB) Connect(context.Context) (driver.Conn, error) { return &fakeConn{db: db}, nil }
func (db *fakeDB) Driver() driver.Driver                        { return nil }

type fakeConn struct {
	db       *fakeDB
	snapshot *fakeState // the state to roll back to; nil outside a transaction
}

func (c *fakeConn) Prepare(string) (driver.Stmt, error) { return nil, errors.ErrUnsupported }
func (c *fakeConn) Close() error                        { return nil }

func (c *fakeConn) Begin() (driver.Tx, error) {
	c.db.mu.Lock()
	c.snapshot = &fakeState{c.db.hasTable, maps.Clone(c.db.doneAt), c.db.counter}
	return c, nil
}

func (c *fakeConn) Commit() error   { return c.end(c.db.commitErr != nil, c.db.commitErr) }
func (c *fakeConn) Rollback() error { return c.end(!c.db.noRollback, nil) }

func (c *fakeConn) end(restore bool, err error) error {
	if restore {
		c.db.fakeState = *c.snapshot
	}
	c.snapshot = nil
	c.db.mu.Unlock()
	return err
}

func (c *fakeConn) QueryContext(context.Context, string, []driver.NamedValue) (driver.Rows, error) {
	return nil, errors.New("no catalog")
}

func (c *fakeConn) ExecContext(_ context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	db := c.db
	if c.snapshot == nil {
		db.mu.Lock()
		defer db.mu.Unlock()
	}
	var rows int64
	switch {
	case strings.HasPrefix(query, "UPDATE counter"):
		db.counter++
	case strings.HasPrefix(query, "CREATE"):
		db.hasTable = true
	case !db.hasTable:
		return nil, errors.New("no such table")
	case query == PostgreSQL.insert:
		key := [2]string{args[0].Value.(string), args[1].Value.(string)}
		if len(key[0]) > 255 || len(key[1]) > 255 || strings.Contains(key[0]+key[1], "\x00") {
			return nil, errors.New("invalid value")
		}
		if db.ignoreCase {
			key[1] = strings.ToLower(key[1])
		}
		if _, exists := db.doneAt[key]; !exists || db.noUniqueKey {
			db.doneAt[key], rows = args[2].Value.(int64), 1
		}
	case query == PostgreSQL.delete:
		for key, at := range db.doneAt {
			if key[0] == args[0].Value && at >= args[1].Value.(int64) && at < args[2].Value.(int64) && rows < args[3].Value.(int64) {
				delete(db.doneAt, key)
				rows++
			}
		}
	}
	return driver.RowsAffected(rows), nil
}
