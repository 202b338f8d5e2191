package isolate

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// subjectEnv turns the TestSubject tests into a package under test.
const subjectEnv = "BUCKETDB_TEST_SUBJECT"

func TestMain(m *testing.M) {
	if os.Getenv(subjectEnv) == "" {
		os.Exit(m.Run())
	}
	os.Exit(Run(m, Order{Alone: []string{"TestSubjectB"}}))
}

// subject prints its process, then does what subjectEnv says for it.
func subject(t *testing.T) {
	fmt.Printf("%s runs in %d\n", t.Name(), os.Getpid())
	switch os.Getenv(subjectEnv) {
	case "fail " + t.Name():
		t.Error("as asked")
	case "kill " + t.Name():
		t.Fatal(syscall.Kill(os.Getpid(), syscall.SIGKILL))
	}
}

func TestSubjectA(t *testing.T) { subject(t) }
func TestSubjectB(t *testing.T) { subject(t) }
func TestSubjectC(t *testing.T) { t.Run("one", subject); t.Run("two", subject) }

func TestRunReportsEveryChild(t *testing.T) {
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
