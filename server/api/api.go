// Package api is the Go client of BucketDB's REST API. It also defines that API's JSON types, its
// headers, and the HTTP status of each kind of error. Start with NewClient.
//
// The API offers one namespace in two ways. Methods such as Client.Put, Client.Get and Client.List
// address objects by bucket and key, and suit most programs. Methods such as Client.Lookup and
// Client.Write address files by inode ID, which stays valid across renames; mounts use those.
// Delegations, batches and reservations serve the mount's caches, and other programs do not need
// them. The file openapi.yaml in package server describes the same API for tools.
//
// Errors have the type *object.Error, and object.KindOf returns their kind, such as KindNotFound.
//
// Names are arbitrary bytes. They are percent-encoded in a URL, and a Name in JSON. Inode IDs are
// 16 hexadecimal digits. File times are decimal strings of nanoseconds since 1970, and other times
// follow RFC 3339.
package api

// Request headers.
const (
	// HeaderSession, HeaderSeq, HeaderAck and HeaderRetry carry a mutation's idempotency token. In
	// that order they are: 32 hexadecimal digits that identify the client, the mutation's sequence
	// number (from 1), the number up to which the client no longer needs results, and "1" if the
	// request may have been sent before.
	HeaderSession = "Bucketdb-Session"
	HeaderSeq     = "Bucketdb-Seq"
	HeaderAck     = "Bucketdb-Ack"
	HeaderRetry   = "Bucketdb-Retry"

	// HeaderCSRF is sent, with any value, in each request of the dashboard. A mutation that is
	// authenticated by a login cookie needs it, because other sites cannot send it.
	HeaderCSRF = "Bucketdb-Csrf"

	// HeaderPath repeats the request's percent-encoded path, without the prefix of a proxy. A node
	// refuses the request (Invalid) if a proxy has rewritten the path to another one.
	HeaderPath = "Bucketdb-Path"

	// HeaderNode is a NewNode as JSON, in a create whose body is the file's content. A PUT by key
	// uses only its xattrs and etag.
	HeaderNode = "Bucketdb-Node"
	// HeaderAttr is a SetAttr as JSON. It is applied together with a write.
	HeaderAttr = "Bucketdb-Attr"

	// HeaderWay is a path hint for a file that the request names by inode ID: INODE/DIRECTORY/NAME,
	// with the name percent-encoded. A user without a role on all buckets needs it for a file with
	// links in two buckets, and while a bucket's labels are being verified.
	HeaderWay = "Bucketdb-Way"
	// HeaderTicket is the Ticket of a file that the request names. Such a user needs it once the file has lost its name.
	HeaderTicket = "Bucketdb-Ticket"

	// HeaderMode (octal), HeaderUID, HeaderGID (decimal) and HeaderMtime (nanoseconds since 1970)
	// set the attributes of the file that a PUT creates. Responses to GET and HEAD have them too,
	// but omit the user and group if both are 0.
	HeaderMode  = "Bucketdb-Mode"
	HeaderUID   = "Bucketdb-Uid"
	HeaderGID   = "Bucketdb-Gid"
	HeaderMtime = "Bucketdb-Mtime"
	// HeaderHasACL marks, in responses to GET and HEAD, a file that has a POSIX ACL.
	HeaderHasACL = "Bucketdb-Has-Acl"
	// HeaderType marks an object that is neither a file nor a directory, with the name of its Type.
	// HeaderTarget is a symlink's target, percent-encoded.
	HeaderType   = "Bucketdb-Type"
	HeaderTarget = "Bucketdb-Target"
)

// Response headers.
const (
	// HeaderError is the kind of an error. It is present even if the response has no body.
	HeaderError = "Bucketdb-Error"
	// HeaderInode and HeaderVersion identify the file that was read, and the version of its
	// content.
	HeaderInode   = "Bucketdb-Inode"
	HeaderVersion = "Bucketdb-Version"
	// HeaderSHA256 is the hexadecimal SHA-256 of the whole content, if that is known.
	HeaderSHA256 = "Bucketdb-Sha256"
	// HeaderRecord is the length of the JSON record with which the response's body begins. The
	// file's whole content follows it.
	HeaderRecord = "Bucketdb-Record"
	// HeaderLeads is a hint: hexadecimal bytes in which bit P%8 of byte P/8 is set if the responding
	// node leads partition P. A node sends it if the request's Prefer header is PreferLeads.
	HeaderLeads = "Bucketdb-Leads"
	// HeaderFaulty marks the responses of a degraded node while most others are healthy. A client
	// that knows another node should switch to it.
	HeaderFaulty = "Bucketdb-Faulty"
	// HeaderRejected marks an error that is no verdict on the request: the node objects to the way by
	// which that came, or to the time of its credentials. Another node or a later attempt may serve it.
	HeaderRejected = "Bucketdb-Rejected"
	// HeaderTokenDate is in the refusal of a token by a node that doubts the date. It has that date in Unix
	// seconds, a space, and the era of the node's clock. Credentials.Authorize then signs by those.
	HeaderTokenDate = "Bucketdb-Token-Date"
	// HeaderFormerClusters has the IDs that the cluster had before its recoveries, with spaces between
	// them. It is in the response to a request that names another cluster in HeaderCluster, even if empty.
	HeaderFormerClusters = "Bucketdb-Former-Clusters"
)

// PreferLeads is the preference (RFC 7240) that asks for HeaderLeads. Nodes ignore preferences that
// they do not know, but refuse unknown headers that begin with "Bucketdb-".
const PreferLeads = "bucketdb-leads"

// Headers of both requests and responses.
const (
	// HeaderCluster is the cluster's ID. A node refuses a request that names another cluster
	// (Unavailable), so that a client cannot mix two.
	HeaderCluster = "Bucketdb-Cluster"
	// HeaderRequestID identifies a request in logs and errors. A client may set it, to at most 128
	// letters, digits, '-', '_' and '.'.
	HeaderRequestID = "X-Request-Id"
	// HeaderMeta is the prefix of the headers that carry user metadata.
	HeaderMeta = "X-Bucketdb-Meta-"
)

// TimeFormat is HTTP's date with one second's resolution, always in GMT.
const TimeFormat = "Mon, 02 Jan 2006 15:04:05 GMT"
