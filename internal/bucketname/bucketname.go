// Package bucketname has the rule for the names of buckets, which nodes enforce and clients predict.
package bucketname

import (
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Check applies S3's rules for bucket names.
func Check(name string) error {
	bad := func(why string) error {
		return object.Errorf(object.KindInvalid,
			"%q is not a bucket name: %s (3 to 63 of a-z, 0-9, \"-\" and \".\", beginning and ending with a letter or digit)", name, why)
	}
	if len(name) < 3 || len(name) > 63 {
		return bad("wrong length")
	}
	for i := range len(name) {
		c := name[i]
		alnum := c >= 'a' && c <= 'z' || c >= '0' && c <= '9'
		if !alnum && (i == 0 || i == len(name)-1 || c != '-' && c != '.') {
			return bad("wrong character")
		}
	}
	if strings.Contains(name, "..") || strings.Contains(name, ".-") || strings.Contains(name, "-.") {
		return bad("\".\" must be between letters or digits")
	}
	return nil
}
