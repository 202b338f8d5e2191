package integration

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math"
	"math/big"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// issueCertificate writes a new ca.crt, server.crt and server.key. Their sizes are always the same.
func issueCertificate(t *testing.T, dir string, expires, authorityExpires time.Time) {
	write := func(name, kind string, der []byte, err error) {
		check(t, errors.Join(err, os.WriteFile(dir+"/"+name, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)))
	}
	public, key, err := ed25519.GenerateKey(nil)
	check(t, err)
	authority := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotAfter: authorityExpires, IsCA: true, BasicConstraintsValid: true}
	server := &x509.Certificate{SerialNumber: big.NewInt(2), NotAfter: expires, IPAddresses: []net.IP{{127, 0, 0, 1}}}
	for name, c := range map[string]*x509.Certificate{"ca.crt": authority, "server.crt": server} {
		der, err := x509.CreateCertificate(rand.Reader, c, authority, public, key)
		write(name, "CERTIFICATE", der, err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	write("server.key", "PRIVATE KEY", der, err)
}

func TestNodeWarnsOfExpiryAndReloadsAtSIGHUP(t *testing.T) {
	dir, run := t.TempDir(), console(t)
	near, far := time.Now().Add(20*24*time.Hour), time.Now().Add(40*24*time.Hour)
	renew := func(key string, expires, authorityExpires time.Time) {
		issueCertificate(t, dir, expires, authorityExpires)
		check(t, os.WriteFile(dir+"/root", []byte(api.Credentials{AccessKey: key, SecretKey: "the-secret-of-" + key}.Text()), 0o600))
		sh(t, dir, "touch -d 2020-01-01 *") // so that only the signal reveals the change
	}
	renew("first", near, far)
	n := newNode(t, "-partitions", "1", "-tls-cert", dir+"/server.crt", "-tls-key", dir+"/server.key", "-root-credentials-file", dir+"/root")
	check(t, n.Launch())
	report := func() (text string) {
		soon(t, "the node to use the files", func() bool {
			if !n.Running() {
				t.Fatal("the node has ended")
			}
			var err error
			text, err = run(`cd %s; export BUCKETDB_ENDPOINT=https://%s BUCKETDB_CA_FILE=ca.crt BUCKETDB_CREDENTIALS_FILE=root; `+
				`"$1" health --wait 2s && "$1" cluster status && curl -sSf --cacert ca.crt --oauth2-bearer $("$1" token) $BUCKETDB_ENDPOINT/metrics`, dir, n.API)
			return err == nil
		})
		return text
	}
	wantWords(t, report(), "is ready; the TLS certificate expires", ", the TLS certificate expires", fmt.Sprint(`{of="certificate"} `, float64(near.Unix())))
	wantWords(t, n.Log(math.MaxInt), "the TLS certificate expires")

	renew("second", far, near)
	check(t, n.Signal(syscall.SIGHUP))
	wantWords(t, report(), ", the authority of the TLS certificate expires", "in --ca-file expires", fmt.Sprint(`{of="authority"} `, float64(near.Unix())))

	renew("third", far, far)
	check(t, n.Signal(syscall.SIGHUP))
	if text := report(); strings.Contains(text, "renew it") {
		t.Errorf("a warning outlasts the renewal:\n%s", text)
	}

	t.Log("damaged files change nothing")
	sh(t, dir, "cp root good; echo damaged | tee root >server.key")
	check(t, n.Signal(syscall.SIGHUP))
	soon(t, "the complaint", func() bool { return strings.Contains(n.Log(math.MaxInt), "cannot reload the root") })
	sh(t, dir, "cp good root")
	report()
}
