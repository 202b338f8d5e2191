package s3

import (
	"crypto/hmac"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"net"
	"net/http"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	headerSSE = "X-Amz-Server-Side-Encryption"
	// Behind these stand Algorithm, Key and Key-Md5, of the request's object and of the source of a copy.
	headerCustomer       = headerSSE + "-Customer-"
	headerSourceCustomer = "X-Amz-Copy-Source-Server-Side-Encryption-Customer-"
	aes256               = "AES256"
)

// encryption is what a request wants for the object that it stores; nil: what the bucket says.
func (x *call) encryption() (*replication.Encryption, error) {
	key, err := x.customerKey(headerCustomer)
	if err != nil {
		return nil, err
	}
	switch v := x.header(headerSSE); {
	case v == "" && key == nil:
		return nil, nil
	case v == "":
		return &replication.Encryption{Key: key}, nil
	case strings.HasPrefix(v, "aws:"):
		return nil, fail(codeNotImplemented, "KMS is not supported: use %s", aes256)
	case v != aes256:
		return nil, argument(strings.ToLower(headerSSE), v, "The encryption method specified is not supported")
	case key != nil:
		return nil, argument(strings.ToLower(headerSSE), v, "Server Side Encryption with Customer provided key is incompatible with the encryption method specified")
	}
	return &replication.Encryption{}, nil
}

// customerKey is the key that a client keeps, from headers that begin so; nil: there are none. It is never logged: errors do not show it either.
func (x *call) customerKey(prefix string) ([]byte, error) {
	algorithm, text, sum := x.header(prefix+"Algorithm"), x.header(prefix+"Key"), x.header(prefix+"Key-Md5")
	if algorithm+text+sum == "" {
		return nil, nil
	}
	const about = "Requests specifying Server Side Encryption with Customer provided keys must "
	key, err := base64.StdEncoding.DecodeString(text)
	md := md5.Sum(key)
	name := strings.ToLower(prefix)
	switch {
	case !x.private():
		return nil, fail(codeInvalidRequest, about+"be made over a secure connection.")
	case algorithm == "":
		return nil, argument(name+"algorithm", "", about+"provide a valid encryption algorithm.")
	case algorithm != aes256:
		return nil, fail("InvalidEncryptionAlgorithmError", "The encryption request you specified is not valid. The valid value is AES256.")
	case text == "":
		return nil, argument(name+"key", "", about+"provide an appropriate secret key.")
	case err != nil || len(key) != sse.KeySize:
		return nil, argument(name+"key", "", "The secret key was invalid for the specified algorithm.")
	case sum == "":
		return nil, argument(name+"key-md5", "", about+"provide the client calculated MD5 of the secret key.")
	case sum != base64.StdEncoding.EncodeToString(md[:]):
		return nil, argument(name+"key-md5", sum, "The calculated MD5 hash of the key did not match the hash that was provided.")
	}
	return key, nil
}

// private reports whether nobody else reads the request's headers: it came by TLS, or from this machine.
func (x *call) private() bool {
	host, _, _ := net.SplitHostPort(x.Request.RemoteAddr)
	ip := net.ParseIP(host)
	return x.Request.TLS != nil || ip != nil && ip.IsLoopback()
}

// keyFor is the key for reading an object, from headers that begin so; nil: it takes none.
func (x *call) keyFor(n *object.Inode, prefix string) ([]byte, error) {
	key, err := x.customerKey(prefix)
	switch {
	case err != nil:
		return nil, err
	case n.IsDir(): // its PUT may have come with a key, but it has no content to encrypt
		return nil, nil
	case !n.SSE.Customer() && key != nil:
		return nil, fail(codeInvalidRequest, "The encryption parameters are not applicable to this object.")
	case !n.SSE.Customer():
		return nil, nil
	case key == nil:
		return nil, fail(codeInvalidRequest, "The object was stored using a form of Server Side Encryption. The correct parameters must be provided to retrieve the object.")
	case !sse.Key{Bytes: key}.Opens(n.SSE):
		return nil, fail(codeAccessDenied, "Access Denied")
	}
	return key, nil
}

// unlock gives a reader the key that its object needs.
func (x *call) unlock(r *replication.Reader, prefix string) error {
	key, err := x.keyFor(r.Inode(), prefix)
	if err == nil && key != nil {
		err = r.Unlock(key)
	}
	return err
}

// partKey is the key for a part of an upload, which has to be the one that it was begun with.
func (x uploadCall) partKey(up *object.Inode) ([]byte, error) {
	key, err := x.customerKey(headerCustomer)
	switch {
	case err != nil:
		return nil, err
	case !up.SSE.Customer() && key != nil:
		return nil, fail(codeInvalidRequest, "The multipart upload initiate did not request encryption with a customer provided key: omit the encryption parameters.")
	case !up.SSE.Customer():
		return nil, nil
	case key == nil:
		return nil, fail(codeInvalidRequest, "The multipart upload initiate requested encryption. Subsequent part requests must include the appropriate encryption parameters.")
	case !sse.Key{Bytes: key}.Opens(up.SSE):
		return nil, fail(codeInvalidRequest, "The provided encryption parameters did not match the ones used originally.")
	}
	return key, nil
}

// telling is a checksum that is kept beside a content: none, where its client keeps the key, since it would tell those who have it not.
func telling(key []byte, sum string) string {
	if key != nil {
		return ""
	}
	return sum
}

// hidden is a tag in place of an MD5, which would tell who guesses the content that the guess is right.
func hidden(key []byte, tag string) string {
	if key == nil || tag == "" {
		return tag
	}
	md5sum, parts, several := strings.Cut(tag, "-")
	m := hmac.New(md5.New, key)
	m.Write([]byte(md5sum))
	if tag = hex.EncodeToString(m.Sum(nil)); several {
		tag += "-" + parts
	}
	return tag
}

// describeSSE sets the headers that tell how an object is encrypted.
func (x *call) describeSSE(s *object.SSE) {
	switch {
	case s.Customer():
		x.set(headerCustomer+"Algorithm", x.header(headerCustomer+"Algorithm"))
		x.set(headerCustomer+"Key-Md5", x.header(headerCustomer+"Key-Md5"))
	case s != nil:
		x.set(headerSSE, aes256)
	}
}

// encryptionConfiguration is the document of a bucket's default encryption.
type encryptionConfiguration struct {
	XMLName xml.Name
	Rules   []struct {
		Default *struct {
			Algorithm string `xml:"SSEAlgorithm"`
			KMSKey    string `xml:"KMSMasterKeyID"`
		} `xml:"ApplyServerSideEncryptionByDefault"`
		BucketKey bool     `xml:"BucketKeyEnabled"` // of a key management service; without, it means nothing
		Blocked   []string `xml:"BlockedEncryptionTypes>EncryptionType"`
	} `xml:"Rule"`
}

// checkSupported refuses the values that ask for a feature which is not implemented.
func (c *encryptionConfiguration) checkSupported() error {
	for _, r := range c.Rules {
		if r.Default != nil && (strings.HasPrefix(r.Default.Algorithm, "aws:") || r.Default.KMSKey != "") {
			return fail(codeNotImplemented, "KMS is not supported: use %s without a KMSMasterKeyID", aes256)
		}
		for _, blocked := range r.Blocked {
			if blocked == "SSE-C" {
				return fail(codeNotImplemented, "blocking SSE-C is not implemented: give NONE")
			} else if blocked != "NONE" {
				return fail(codeMalformedXML, "EncryptionType is %q: give NONE", blocked)
			}
		}
	}
	return nil
}

func (x metadataCall) getEncryption() error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	if !x.node.Encrypts(b.Root) {
		return fail(codeNoEncryption, "")
	}
	return x.g.send(x.Context, http.StatusOK, typeXML, []byte(xml.Header+`<ServerSideEncryptionConfiguration xmlns="`+spaceS3+`"><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>`+aes256+
		`</SSEAlgorithm></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>false</BucketKeyEnabled>`+
		`<BlockedEncryptionTypes><EncryptionType>NONE</EncryptionType></BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>`))
}

func (x metadataCall) putEncryption() error {
	raw, err := x.text(maxXML)
	if err != nil {
		return err
	}
	var in encryptionConfiguration
	if err := decode(raw, "ServerSideEncryptionConfiguration", &in); err != nil {
		return err
	}
	if err := in.checkSupported(); err != nil {
		return err
	}
	if len(in.Rules) == 1 && in.Rules[0].Default == nil && len(in.Rules[0].Blocked) > 0 { // it only allows SSE-C, as every bucket does
		if _, err := x.node.Bucket(x.ctx, x.bucket); err != nil {
			return err
		}
		return x.empty(http.StatusOK)
	}
	if len(in.Rules) != 1 || in.Rules[0].Default == nil {
		return fail(codeMalformedXML, "give one Rule with ApplyServerSideEncryptionByDefault")
	}
	r := in.Rules[0]
	if r.Default.Algorithm != aes256 {
		return fail(codeMalformedXML, "SSEAlgorithm is %q: give %s", r.Default.Algorithm, aes256)
	}
	if err := x.node.SetEncryption(x.ctx, x.bucket, true); err != nil {
		return err
	}
	return x.empty(http.StatusOK)
}

func (x metadataCall) deleteEncryption() error {
	if err := x.node.SetEncryption(x.ctx, x.bucket, false); err != nil {
		return err
	}
	return x.empty(http.StatusNoContent)
}
