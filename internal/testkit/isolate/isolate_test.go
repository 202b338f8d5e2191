package isolate

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// subjectEnv turns the TestSubject tests into a package under test.
const subjectEnv = "BUCKETDB_TEST_SUBJECT"

// dirEnv is a directory that outlives a subject.
const dirEnv = "BUCKETDB_TEST_SUBJECT_DIR"

func TestMain(m *testing.M) {
	if os.Getenv(subjectEnv) == "" {
		os.Exit(m.Run())
	}
	order := Order{First: []string{"TestSubjectB"}}
	if name, ok := strings.CutPrefix(os.Getenv(subjectEnv), "alone "); ok {
		order.Alone = []string{name}
	}
	os.Exit(Run(m, order))
}

// subject prints its process, then does what subjectEnv says for it.
func subject(t *testing.T) {
	fmt.Printf("%s runs in %d\n", t.Name(), os.Getpid())
	switch os.Getenv(subjectEnv) {
	case "fail " + t.Name():
		t.Error("as asked")
	case "kill " + t.Name():
		t.Fatal(syscall.Kill(os.Getpid(), syscall.SIGKILL))
	case "wedge " + t.Name():
		wedge(t)
	case "alone " + t.Name():
		if ended, err := os.ReadDir(os.Getenv(dirEnv)); err != nil || len(ended) != 3 {
			t.Errorf("only %v have ended before it: %v", ended, err)
		}
	case "alone TestSubjectA": // in the others
		if _, err := os.MkdirTemp(os.Getenv(dirEnv), ""); err != nil {
			t.Error(err)
		}
	}
}

// silentRoot is a filesystem that stops its process at the first lookup.
type silentRoot struct{ gofuse.Inode }

func (*silentRoot) Lookup(context.Context, string, *fuse.EntryOut) (*gofuse.Inode, syscall.Errno) {
	_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	select {}
}

// wedge waits for a mount that the process serves itself, which not even SIGKILL ends.
func wedge(t *testing.T) {
	dir := os.Getenv(dirEnv)
	_, err := gofuse.Mount(dir, &silentRoot{}, &gofuse.Options{MountOptions: fuse.MountOptions{Name: "bucketdb", DirectMount: true}})
	if err == nil {
		_, err = os.Stat(dir + "/file")
	}
	t.Fatal(err)
}

func TestRunEndsAWedgedChild(t *testing.T) {
	t.Parallel()
	need.Root(t)
	need.FUSE(t)
	cmd := exec.Command(os.Args[0], "-test.run=Subject[AB]")
	cmd.Env = append(os.Environ(), subjectEnv+"=wedge TestSubjectA", dirEnv+"="+t.TempDir(), deadlineEnv+"=10s")
	out, err := cmd.CombinedOutput()
	started := regexp.MustCompile(`TestSubjectA runs in (\d+)`).FindSubmatch(out)
	if err == nil || started == nil || !bytes.Contains(out, []byte("did not end within 10s: killed\n--- FAIL: TestSubjectA ")) {
		t.Fatalf("exit %v:\n%s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for { // one thread remains until the process is reaped
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%s/task", started[1]))
		if len(threads) <= 1 {
			return
		}
		if wait.Sleep(ctx, 10*time.Millisecond) != nil {
			t.Fatalf("%d threads of the test remain", len(threads))
		}
	}
}

func TestRunStartsAnAloneTestAfterTheRest(t *testing.T) {
	t.Parallel()
	cmd := exec.Command(os.Args[0], "-test.run=^TestSubject", "-test.parallel=3")
	cmd.Env = append(os.Environ(), subjectEnv+"=alone TestSubjectA", dirEnv+"="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("TestSubjectA runs in")) {
		t.Errorf("exit %v:\n%s", err, out)
	}
}

func TestSubjectA(t *testing.T) { subject(t) }
func TestSubjectB(t *testing.T) { subject(t) }
func TestSubjectC(t *testing.T) { t.Run("one", subject); t.Run("two", subject) }

func TestRunReportsEveryChild(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		do, flags   string
		ran, failed string
		processes   int
	}{
		"all pass":     {"pass", "-test.run=Subject", "B A C/one C/two", "", 3},
		"one fails":    {"fail TestSubjectA", "-test.run=Subject", "B A C/one C/two", "A", 3},
		"one dies":     {"kill TestSubjectB", "-test.run=Subject", "B A C/one C/two", "B", 3},
		"skip":         {"pass", "-test.run=Subject -test.skip=A$", "B C/one C/two", "", 2},
		"subtests":     {"pass", "-test.run=Subject[AC]/two", "A C/two", "", 2},
		"alternatives": {"pass", "-test.run=SubjectA/none|SubjectC", "A C/one C/two", "", 1},
		"single test":  {"fail TestSubjectA", "-test.run=SubjectA", "A", "A", 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(os.Args[0], strings.Fields("-test.parallel=1 "+c.flags)...)
			cmd.Env = append(os.Environ(), subjectEnv+"="+c.do)
			raw, err := cmd.CombinedOutput()
			out := string(raw)
			var ran, failed []string
			processes := map[string]bool{}
			for _, m := range regexp.MustCompile(`TestSubject(\S+) runs in (\d+)`).FindAllStringSubmatch(out, -1) {
				ran, processes[m[2]] = append(ran, m[1]), true
			}
			for _, m := range regexp.MustCompile(`--- FAIL: TestSubject(\S+)`).FindAllStringSubmatch(out, -1) {
				failed = append(failed, m[1])
			}
			verdicts := regexp.MustCompile(`(?m)^(PASS|FAIL)$`).FindAllString(out, -1)
			if strings.Join(ran, " ") != c.ran || strings.Join(failed, " ") != c.failed || len(processes) != c.processes {
				t.Errorf("ran %v in %d processes, failed %v:\n%s", ran, len(processes), failed, out)
			}
			if passed := c.failed == ""; (err == nil) != passed || len(verdicts) != 1 || (verdicts[0] == "PASS") != passed {
				t.Errorf("verdicts %v, exit %v:\n%s", verdicts, err, out)
			}
		})
	}
}
