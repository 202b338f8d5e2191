package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// nodeAddress is where a guest reaches the node of a test, or "" if that test has none.
func (p plan) nodeAddress(index int) string {
	if p.Tests[index].Package != "integration" {
		return ""
	}
	return fmt.Sprint("10.0.2.100:", 9080+index)
}

// nodes runs a node on the host for each test that may want one, since an emulated node is many times
// slower. A node lives from shortly before its test until the result.
type nodes struct {
	byTest []*harness.Node // nil for a test without one
	next   int             // the first that has not been started
	logs   string
}

func newNodes(p plan, scratch, logs string) (ns *nodes, err error) {
	ns = &nodes{byTest: make([]*harness.Node, len(p.Tests)), logs: logs}
	for i, t := range p.Tests {
		if p.nodeAddress(i) == "" {
			continue
		}
		dir := fmt.Sprintf("%s/%s.%d", scratch, t.Name, i)
		if ns.byTest[i], err = harness.NewNode(programsDir+"/bucketdb", dir, "-partitions", "4"); err != nil {
			return nil, err
		}
	}
	return ns, nil
}

// advance starts the nodes of some more tests. A guest starts them in order.
func (ns *nodes) advance(tests int) error {
	for ; tests > 0 && ns.next < len(ns.byTest); tests, ns.next = tests-1, ns.next+1 {
		if n := ns.byTest[ns.next]; n != nil {
			if err := errors.Join(os.Mkdir(n.Dir, 0o755), n.Launch()); err != nil {
				return err
			}
		}
	}
	return nil
}

// stop ends the node of a test, if it runs, and keeps its log.
func (ns *nodes) stop(index int) error {
	n := ns.byTest[index]
	if n == nil || index >= ns.next {
		return nil
	}
	ns.byTest[index] = nil
	log := filepath.Join(ns.logs, filepath.Base(n.Dir)+".node.log")
	return errors.Join(n.Kill(), os.WriteFile(log, []byte(n.Log(1<<20)), 0o644), os.RemoveAll(n.Dir))
}

func (ns *nodes) close() (err error) {
	for i := range ns.byTest {
		err = errors.Join(err, ns.stop(i))
	}
	return err
}

// relay joins one connection of the guest, which qemu passes as standard input and output, to a node.
// Standard error is that connection too, so an error only ends it.
func relay(address string) {
	var conn net.Conn
	if harness.Poll(context.Background(), time.Minute, func() (err error) { conn, err = net.Dial("tcp", address); return err }) != nil {
		return
	}
	_ = syscall.SetsockoptInt(syscall.Stdout, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1) // it need not be TCP
	go func() {
		_, _ = io.Copy(conn, os.Stdin)
		_ = conn.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(os.Stdout, conn)
}
