package token

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func sample(kind Kind) Token {
	return New(kind, []string{"https://10.0.0.1:9080", "https://[fd00::2]:9080"}, "the authorities")
}

func TestTokenIsReadAsPeoplePasteIt(t *testing.T) {
	want := sample(Join)
	text := want.Text()
	for _, pasted := range []string{text, want.Command(), "  sudo " + want.Command() + " --disk /srv/a\r\n", "'" + text + "'",
		text[:5] + "\n" + text[5:70] + "\r\n  " + text[70:], "\u00a0" + text + "\u00a0"} {
		if got, err := Parse(pasted, Join); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v", pasted, got, err)
		}
	}
}

func TestDamagedTokenIsRefusedWithoutBeingShown(t *testing.T) {
	text := sample(Connect).Text()
	for i := range text {
		for _, damaged := range []string{text[:i], text[:i] + text[i+1:], text[:i] + string(text[i]^1) + text[i+1:]} {
			if _, err := Parse(damaged, Connect); err == nil || strings.Contains(err.Error(), text[12:24]) {
				t.Fatalf("%q: %v", damaged, err)
			}
		}
	}
	for given, want := range map[string]string{sample(Join).Text(): "joins a node", text + " " + text: "2 tokens", "bdb1-abc": "cluster's secret"} {
		if _, err := Parse(given, Connect); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(sample(Join).Command())
	f.Add(sample(Connect).Text())
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Parse(text, Join)
		if err != nil {
			return
		}
		if again, err := Parse(got.Text(), Join); err != nil || !reflect.DeepEqual(again, got) {
			t.Errorf("%+v became %+v, %v", got, again, err)
		}
	})
}

func TestEndpointsNameAllNodesUnlessTheyAreAProxys(t *testing.T) {
	nodes, all := []string{"10.0.0.1:9080", "10.0.0.2:9080"}, []string{"https://10.0.0.1:9080", "https://10.0.0.2:9080"}
	for known, want := range map[string][]string{
		"https://10.0.0.2:9080/": all,
		"https://localhost:9080": all,
		"https://store.example":  {"https://store.example"},
		"10.0.0.1:9080":          {"http://10.0.0.1:9080", "http://10.0.0.2:9080"},
	} {
		if got := Endpoints([]string{known}, nodes); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", known, got, want)
		}
	}
}

func TestListenerOnAllAddressesIsReachedAtTheEndpointsHost(t *testing.T) {
	for address, want := range map[string]string{"[::]:9000": "https://10.0.0.1:9000", "10.0.0.7:9000": "https://10.0.0.7:9000"} {
		if got := sample(Connect).URLOf(address); got != want {
			t.Errorf("%s: got %s, want %s", address, got, want)
		}
	}
	local := Token{Endpoints: Endpoints([]string{"127.0.0.1:9080"}, []string{"[::]:9080"})}
	if !local.IsLocal() || sample(Connect).IsLocal() {
		t.Errorf("only %q is local", local.Endpoints)
	}
}

// Another server at the token's address can show its own authority, or the public one of the cluster.
func TestSecretGoesOnlyToTheClusterThatIsPinned(t *testing.T) {
	var shown atomic.Pointer[string]
	var accepted atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderCluster, "c")
		w.Header().Set(api.HeaderRequestID, "r")
		if r.Method == http.MethodPost {
			accepted.Add(1)
		}
		_ = json.NewEncoder(w).Encode(api.InvitationPreview{Time: time.Now(), Authorities: *shown.Load()})
	}))
	defer server.Close()
	own := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	accept := func(pinned, shows string) error {
		shown.Store(&shows)
		cluster, err := New(Join, []string{server.URL}, pinned).Open(t.Context())
		if err != nil {
			return err
		}
		defer cluster.Close()
		_, _, err = cluster.Accept(t.Context(), api.Acceptance{Machine: NewMachine()})
		return err
	}
	if err := accept("another authority", own); err == nil || !strings.Contains(err.Error(), "was not sent") {
		t.Errorf("with its own authority: %v", err)
	}
	if err := accept("another authority", "another authority"); !object.IsKind(err, object.KindPermission) {
		t.Errorf("with the cluster's authority: %v", err)
	}
	if accepted.Load() != 0 {
		t.Fatal("the secret was sent")
	}
	if err := accept(own, own); err != nil || accepted.Load() != 1 {
		t.Errorf("the pinned server: %v", err)
	}
}
