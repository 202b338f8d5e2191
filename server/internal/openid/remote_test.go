package openid

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/replication/control"
)

func TestProviderOverTLS(t *testing.T) {
	plain := testissuer.Start(t, inject.Env{})
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch own := "https://" + r.Host; {
		case strings.HasPrefix(r.URL.Path, "/good"):
			fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, own+"/good", own+"/keys")
		case strings.HasPrefix(r.URL.Path, "/mixed"):
			fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, own+"/mixed", plain.URL+"/keys")
		default:
			plain.ServeHTTP(w, r)
		}
	}))
	defer secure.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))
	for _, c := range []struct{ path, ca, says string }{
		{"/good", ca, "<nil>"}, {"/good", "", "unknown authority"}, {"/good", "text", "no PEM"}, {"/mixed", ca, "must use https"},
	} {
		client, err := NewClients(inject.Env{}, time.Now).Of(&control.ProviderSettings{Issuer: secure.URL + c.path, ClientID: testissuer.ClientID, CA: c.ca})
		if err == nil {
			_, err = client.Verify(t.Context(), plain.Token(testissuer.Claims{"iss": secure.URL + c.path}))
		}
		if !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("%s: %v, want %s", c.path, err, c.says)
		}
	}
}
