package main

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/authority"

	"github.com/skshohagmiah/bucketdb/internal/certs"
)

func TestCertificateDoesNotOutliveItsAuthority(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, left := range map[string]time.Duration{"old": certLife / 2, "expired": -time.Hour} {
		if err := makeCertificates(dir+"/"+name, []string{"localhost"}, time.Now().Add(left-authority.Life)); err != nil {
			t.Fatal(err)
		}
	}
	expect := expecter(t, "", dir)
	expect("cert --dir @/expired", exitFailure, "expired on")
	expect("cert --dir @/old", 0, "expires with its CA")
	if got, want := certs.InFile(dir + "/old/server.crt")[0].NotAfter, certs.InFile(dir + "/old/ca.crt")[0].NotAfter; !got.Equal(want) {
		t.Errorf("it expires at %v, and its authority at %v", got, want)
	}
}
