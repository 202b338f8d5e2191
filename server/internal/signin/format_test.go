package signin

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/seal"
)

// Session tokens and renewals outlast an upgrade of the nodes, so these recorded ones stay readable.
func TestSealedFormats(t *testing.T) {
	secret := []byte(strings.Repeat("k", 32))
	const session = "J81-OCpsaJmss6cQJXek9c1cFish3VRqeFYIcpfhb-DKj-t3EkWdc93wX0iiSL5cfZoMj1dEO0lhlcDKxej0kECX12oHUd7tq27HOo7QJms1su2jFO13Dl_jhg0"
	terms, err := seal.Open[auth.Terms](secret, "session", session)
	if got := fmt.Sprint(terms, err); got != "&{ASIA secret corp:ana 1 2 job [{}] parent [3] corp [4] Ana 0} <nil>" {
		t.Errorf("the session is %s", got)
	}
	const renewal = "akpUYZsIk9hnfmWNy0Z85Q05Tt3NBfBSsRObbk5cnS-KywmsuHMzBB7xg9mun840J2HCvT6-0Aw"
	st, err := seal.Open[state](secret, forRenewals, renewal)
	if err != nil || !reflect.DeepEqual(*st, state{Provider: "corp", Refresh: "refresh", User: "corp:ana", Generation: 2}) {
		t.Errorf("the renewal is %+v, %v", st, err)
	}
	if _, err := seal.Open[state](secret, forDevices, renewal); err == nil {
		t.Error("a renewal opens for another purpose")
	}
}
