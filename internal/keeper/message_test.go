//go:build linux

package keeper

import (
	"encoding/hex"
	"os"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/fxamacker/cbor/v2"
)

// A keeper of any release must understand the workers of all later ones, and they must understand it.
func TestMessageOfVersion1(t *testing.T) {
	fixture, _ := hex.DecodeString("ab0101" + "02657374617274" + "036174" + "04a20181622fe902a161618161" + "62" + "054107" + "061830" + "07f5" + "08623132" +
		"098166646576696365" + "0a02" + "0b03")
	want := message{Version: 1, Kind: kindStart, Text: "t", Command: Command{[]string{"/\xe9"}, map[string][]string{"a": {"b"}}}, State: []byte{7},
		Connection: 48, Candidate: true, Proc: "12", Names: []string{DeviceFile}, Crashes: 2, MaxRestarts: 3}
	if got, err := decode(fixture); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v: %v", got, err)
	}
	if got, err := cbor.Marshal(want); err != nil || string(got) != string(fixture) {
		t.Errorf("it is written as %x: %v", got, err)
	}
	fixture[2]++
	if _, err := decode(fixture); err == nil || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("a later version: %v", err)
	}
}

func TestSocketDirMustBePrivate(t *testing.T) {
	dir := t.TempDir()
	if _, err := openSocketDir(dir, os.Geteuid()+1, false); err == nil {
		t.Error("another user's directory is accepted")
	}
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	if _, err := listen(dir, 1); err == nil || !strings.Contains(err.Error(), "writable by nobody else") {
		t.Errorf("a directory that all may write: %v", err)
	}
}

func TestWorkerRefusesAKeeperOfRelease040(t *testing.T) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_SEQPACKET|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	worker, err := peerAt(fds[0])
	if err != nil {
		t.Fatal(err)
	}
	defer worker.close()
	worker.send(message{Kind: kindStart, Candidate: true})
	if _, _, err := Join(t.Context(), fds[1]); err != errOldKeeper {
		t.Fatalf("joining returns %v", err)
	}
	if m := <-worker.messages; m.Kind != kindFailed || m.Text != errOldKeeper.Error() {
		t.Errorf("the keeper gets %+v", m)
	}
}
