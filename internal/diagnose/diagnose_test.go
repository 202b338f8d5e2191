package diagnose

import (
	"fmt"
	"strings"
	"testing"
)

func TestLogKeepsTheEnd(t *testing.T) {
	l := NewLog(100)
	for i := range 1000 {
		fmt.Fprintf(l, "line %d\n", i)
	}
	if got := string(l.Bytes()); !strings.HasPrefix(got, "line 989\n") || !strings.HasSuffix(got, "line 999\n") {
		t.Errorf("it has %q", got)
	}
	fmt.Fprint(l, strings.Repeat("x", 1000))
	if got := len(l.Bytes()); got != 100 {
		t.Errorf("it has %d bytes of a long line", got)
	}
}

func TestClean(t *testing.T) {
	c := NewCleaner("", `pass"word with space/`)
	for _, text := range []string{
		`x=pass"word with space/ y`, `x="pass\"word with space/" y`, `?p=pass%22word+with+space%2F y`, `/pass%22word%20with%20space%2F y`,
		"the secret is bdb1-aaaabbbbccccddddeeeeffffgggghhhh y", "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567ABCDEFGH y",
		"GET /objects/b/k?X-Amz-Credential=id%2Fx&X-Amz-Signature=0011aabb y", "Authorization: Bearer abc.def.ghi y", "Authorization: Basic dXNlcjpwYXNz y",
		"http://user:pw@127.0.0.1:9080/ y", "-----BEGIN EC PRIVATE KEY-----\nMHcCAQEE\n-----END EC PRIVATE KEY----- y",
	} {
		got := c.Clean(text)
		for _, secret := range []string{"pass\"", "pass%22", `pass\"`, "bbbbcccc", "GHIJKL", "0011aabb", "id%2Fx", "def", "dXNl", "user:pw", "MHcC"} {
			if strings.Contains(got, secret) {
				t.Errorf("%q became %q", text, got)
			}
		}
		if !strings.Contains(got, removed) || !strings.HasSuffix(got, " y") {
			t.Errorf("%q became %q", text, got)
		}
	}
	for _, text := range []string{
		`time=2026-12-22T23:14:00Z level=WARN msg=request component=server request_id=abc method=GET path=/objects/b/k status=404 error="get b/k: not found"`,
		"goroutine 1 [running]:\nmain.main()\n\t/src/main.go:5 +0x1f",
	} {
		if got := c.Clean(text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}
