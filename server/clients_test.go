package server

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// The fixture checks each response against openapi.yaml.
func TestClientsOverREST(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		id := strings.Repeat("1", 32)
		if a := f.want(200, "GET", "/cluster/clients", ""); !strings.Contains(a.body, `"clients":[]`) {
			t.Errorf("without clients: %s", a.body)
		}
		f.want(404, "DELETE", "/cluster/clients/"+id, "")
		f.want(400, "DELETE", "/cluster/clients/12", "")
		f.want(200, "POST", "/fs/sessions/"+id, "")
		if a := f.want(200, "GET", "/cluster/clients", ""); !strings.Contains(a.body, id) {
			t.Errorf("with a client lease: %s", a.body)
		}
		if a := f.want(200, "DELETE", "/cluster/clients/"+id, ""); !strings.Contains(a.body, `"lease":true`) {
			t.Errorf("the eviction: %s", a.body)
		}
	})
}
