// Package api is BucketDB's REST contract: the shapes that cross the wire, the
// header names, the tables from error kinds to HTTP, and the Client that the
// mount, the command line and the tests use.
//
// The contract shows one namespace two ways: by path under /objects (what curl
// uses) and by inode number under /fs (what a mount uses, so that a handle
// follows the file and not its name). openapi.yaml in package server says the
// same in the form that tools read.
//
// Names are bytes. In a URL they are percent-encoded; in JSON they are a Name.
// Inode numbers are 16 hexadecimal digits. Times that a mount needs are decimal
// strings of nanoseconds since 1970; those that people read are RFC 3339.
package api

// Headers of requests.
const (
	// HeaderSession, HeaderSeq, HeaderAck and HeaderRetry carry the token that
	// makes a mutation exactly-once: 32 hexadecimal digits that name the client
	// process, the mutation's number (from 1), the number up to which no result
	// is needed any more, and "1" when the request may have been sent before.
	HeaderSession = "Bucketdb-Session"
	HeaderSeq     = "Bucketdb-Seq"
	HeaderAck     = "Bucketdb-Ack"
	HeaderRetry   = "Bucketdb-Retry"

	// HeaderCSRF, with any value, is in each request of the dashboard's own pages. A change by the
	// cookie of a login needs it: pages of others cannot send it.
	HeaderCSRF = "Bucketdb-Csrf"

	// HeaderPath repeats the request's percent-encoded path, without the prefix of a proxy. A node
	// refuses the request (Invalid) if a proxy has rewritten the path to another one.
	HeaderPath = "Bucketdb-Path"

	// HeaderNode is a NewNode as JSON, with a create that carries its content. Of a PUT by key only its xattrs and etag count.
	HeaderNode = "Bucketdb-Node"
	// HeaderAttr is a SetAttr as JSON: attributes that travel with a write.
	HeaderAttr = "Bucketdb-Attr"

	// HeaderWay is a name that leads to a file which the request names by its inode number: INODE/DIRECTORY/NAME, the name percent-encoded. A user
	// without a role on all buckets needs it for a file with names in two, and while a bucket's labels are being verified.
	HeaderWay = "Bucketdb-Way"
	// HeaderTicket is the Ticket of a file that the request names. Such a user needs it once the file has lost its name.
	HeaderTicket = "Bucketdb-Ticket"

	// HeaderMode (octal), HeaderUID, HeaderGID (decimal) and HeaderMtime
	// (nanoseconds since 1970) describe the file that a PUT makes, and stand in
	// the answers to GET and HEAD (user and group only where one is not 0).
	HeaderMode  = "Bucketdb-Mode"
	HeaderUID   = "Bucketdb-Uid"
	HeaderGID   = "Bucketdb-Gid"
	HeaderMtime = "Bucketdb-Mtime"
	// HeaderType marks an object that is neither a file nor a directory, with the name of its Type.
	// HeaderTarget is a symlink's target, percent-encoded.
	HeaderType   = "Bucketdb-Type"
	HeaderTarget = "Bucketdb-Target"
)

// Headers of answers.
const (
	// HeaderError is the kind of an error, also where an answer has no body.
	HeaderError = "Bucketdb-Error"
	// HeaderInode and HeaderVersion tell which file and which version of its
	// content was read.
	HeaderInode   = "Bucketdb-Inode"
	HeaderVersion = "Bucketdb-Version"
	// HeaderSHA256 is the SHA-256 of the whole content, hexadecimal, where known.
	HeaderSHA256 = "Bucketdb-Sha256"
	// HeaderRecord says that the answer's body is a record as JSON, of so many bytes,
	// and behind it the file's whole content.
	HeaderRecord = "Bucketdb-Record"
	// HeaderLeads is a hint: hexadecimal bytes in which bit P%8 of byte P/8 is set if the responding
	// node leads partition P. A node sends it if the request's Prefer header is PreferLeads.
	HeaderLeads = "Bucketdb-Leads"
	// HeaderFaulty is in the responses of a node that half works while most others are well. A client
	// that knows another node should go there.
	HeaderFaulty = "Bucketdb-Faulty"
)

// PreferLeads is the preference (RFC 7240) that asks for HeaderLeads. Nodes ignore preferences that
// they do not know, but refuse unknown headers that begin with "Bucketdb-".
const PreferLeads = "bucketdb-leads"

// Headers of both.
const (
	// HeaderCluster is the id of the cluster. A request that names another than its
	// node's is refused (Unavailable): a client of several nodes must not mix two clusters.
	HeaderCluster = "Bucketdb-Cluster"
	// HeaderRequestID names one request in logs and errors. A client may give
	// one (up to 128 letters, digits, '-', '_', '.').
	HeaderRequestID = "X-Request-Id"
	// HeaderMeta starts the name of each header of user metadata.
	HeaderMeta = "X-Bucketdb-Meta-"
)

// TimeFormat is HTTP's date with one second's resolution, always in GMT.
const TimeFormat = "Mon, 02 Jan 2006 15:04:05 GMT"
