openapi: 3.0.3
info:
  title: BucketDB
  version: "1"
  license: {name: MIT, url: "https://opensource.org/license/mit"}
  description: |
    One namespace, two ways: objects by path under /objects, files by inode number under /fs.

    A key is everything behind /objects/BUCKET/, byte for byte: percent-encode what an HTTP client could tidy up (a leading
    `/` and the second of `//` as %2F, the components `.` and `..` as %2E and %2E%2E). A proxy may rewrite the path all the
    same: see Bucketdb-Path below. A new key is valid UTF-8 of 1 to 1024 bytes without NUL;
    a file that a mount created is served under its path, whatever its bytes, up to 32 KiB.
    A key that ends in `/` is a directory.

    Every mutation may carry a token (Bucketdb-Session, Bucketdb-Seq): repeated with the same token, through any node, it happens once.
    Conditional headers of mutations are judged in the same step in which the change is applied.
    A request is honored whole or refused. An unknown or repeated query parameter or JSON field (in any case), two that do not belong
    together, and a date that is not understood in the conditions of a mutation get 400; reads may carry the cache buster `_`. A header that
    would change the request's meaning but does not apply to it, such as Range on a PUT or x-amz-copy-source, gets 501.
    Content-Range is for PATCH alone. A body under Content-Encoding is refused (501), aws-chunked included.
    Every error is a Problem, and its kind stands in the header Bucketdb-Error too; a success has the header Bucketdb-Cluster. A response
    with neither comes from a proxy and says nothing about an object. Repeat the request's path in the header Bucketdb-Path to have it
    refused (400) if a proxy rewrites the path.

    A server that asks for credentials takes HTTP Basic (access key and secret), bearer tokens (`bucketdb token`) and AWS Signature V4 for the
    service bucketdb (not s3: such a signature is for the S3 gateway), in header or query. Without them it answers 401, to who may not do something 403. /objects and /buckets ask for a role in the
    bucket: read, write, or owner. Everything else tells of all buckets and asks for the role in all of them, but for health and this document.

    Who has the role in some buckets only may use the inode numbers of what is in them, if the request tells where each file is that it names by number: a header
    `Bucketdb-Way: INODE/DIRECTORY/NAME`, the name percent-encoded. Directories need none. What is gone, and what is in other buckets, is the same to them: 410.
servers: [{url: /}]
tags:
  - {name: objects, description: Objects by path}
  - {name: buckets, description: Buckets and listings}
  - {name: files, description: Files by inode}
  - {name: cluster, description: State of the node and the stream of changes}
  - {name: users, description: "Users, their access keys, and what they may do"}

paths:
  /objects/{bucket}/{key}:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/key"}]
    get:
      tags: [objects]
      operationId: getObject
      summary: Read an object, one range of it or several
      description: |
        `?attributes` answers the file's record instead, `?xattr=NAME` the value of an extended attribute, `?upload=ID` the parts of a
        multipart upload. A body that cannot be finished ends with a cut connection, never cleanly.
      parameters:
        - {name: Range, in: header, schema: {type: string}, description: "bytes=FIRST-LAST, FIRST- or -N; several, separated by commas, answer multipart/byteranges"}
        - {name: If-Range, in: header, schema: {type: string}}
        - {$ref: "#/components/parameters/ifMatch"}
        - {$ref: "#/components/parameters/ifNoneMatch"}
        - {name: If-Modified-Since, in: header, schema: {type: string}}
        - {$ref: "#/components/parameters/ifUnmodifiedSince"}
        - {name: attributes, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: xattr, in: query, schema: {type: string}}
        - {$ref: "#/components/parameters/version"}
        - {$ref: "#/components/parameters/upload"}
        - {name: after, in: query, schema: {type: integer}, description: "with upload: only parts behind this number"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200":
          description: The object, or what the query asked for
          content:
            "*/*": {schema: {type: string, format: binary}}
            application/json:
              schema: {oneOf: [{$ref: "#/components/schemas/Inode"}, {$ref: "#/components/schemas/PartList"}]}
        "206": {description: The ranges, content: {"*/*": {schema: {type: string, format: binary}}}}
        "304": {$ref: "#/components/responses/NotModified"}
        default: {$ref: "#/components/responses/Problem"}
    head:
      tags: [objects]
      operationId: headObject
      summary: The headers of GET without the body
      parameters:
        - {$ref: "#/components/parameters/version"}
        - {$ref: "#/components/parameters/ifMatch"}
        - {$ref: "#/components/parameters/ifNoneMatch"}
        - {name: If-Modified-Since, in: header, schema: {type: string}}
        - {$ref: "#/components/parameters/ifUnmodifiedSince"}
      responses:
        "200": {description: The headers}
        "304": {$ref: "#/components/responses/NotModified"}
        default: {description: A problem; its kind is in Bucketdb-Error}
    put:
      tags: [objects]
      operationId: putObject
      summary: Store the body as the whole object
      description: |
        Declared digests (Content-Digest with sha-256 or sha-512, Content-MD5, x-amz-checksum-crc32, -crc32c, -crc64nvme, -sha1, -sha256,
        x-amz-content-sha256) and the length are checked; where one does not match nothing is stored. Other x-amz-checksum-* and x-amz-trailer are
        refused (501), and so is Content-Range (400): PATCH writes a range. `?upload=ID&part=N` stores a part of a multipart upload,
        `?xattr=NAME` (with `create` or `replace`) sets an extended attribute to the body. `trusted.bucketdb.tags` has the object's tags, those of S3, as
        NAME=VALUE&NAME=VALUE, escaped as in a URL's query: up to ten.
      parameters:
        - {$ref: "#/components/parameters/session"}
        - {$ref: "#/components/parameters/seq"}
        - {$ref: "#/components/parameters/ifMatch"}
        - {$ref: "#/components/parameters/ifNoneMatch"}
        - {$ref: "#/components/parameters/ifUnmodifiedSince"}
        - {name: Content-Digest, in: header, schema: {type: string}, description: "sha-256=:BASE64:"}
        - {name: Content-MD5, in: header, schema: {type: string}}
        - {name: Bucketdb-Mode, in: header, schema: {type: string}, description: permission bits in octal}
        - {name: Bucketdb-Uid, in: header, schema: {type: integer}}
        - {name: Bucketdb-Gid, in: header, schema: {type: integer}}
        - {name: Bucketdb-Mtime, in: header, schema: {type: string}, description: nanoseconds since 1970}
        - {name: Bucketdb-Node, in: header, schema: {type: string}, description: "a NewNode, of which xattrs and etag count"}
        - {$ref: "#/components/parameters/upload"}
        - {name: part, in: query, schema: {type: integer, minimum: 1, maximum: 10000}}
        - {name: xattr, in: query, schema: {type: string}}
        - {name: create, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: replace, in: query, allowEmptyValue: true, schema: {type: string}}
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses:
        "200": {description: The part, content: {application/json: {schema: {$ref: "#/components/schemas/Part"}}}}
        "201": {$ref: "#/components/responses/Stored"}
        "204": {description: The attribute is set}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [objects]
      operationId: postObject
      summary: Store the body, or rename, copy, link, start or complete an upload
      description: |
        Without a query the same as PUT. `?rename`, `?copy` and `?link` take a Target. `?copy&version=ID` with the same key as target brings a version back. `?uploads` starts a multipart upload; its headers
        are those of PUT. `?upload=ID` completes it with a PartList whose parts need their numbers and, where given, ETags that match.
        `?share=SECONDS` makes a link with which anybody may read the object, for up to a week.
        A directory (a key that ends in "/") is not renamed where the policy of either bucket denies something on some objects (403).
      parameters:
        - {$ref: "#/components/parameters/session"}
        - {$ref: "#/components/parameters/seq"}
        - {$ref: "#/components/parameters/ifMatch"}
        - {$ref: "#/components/parameters/ifNoneMatch"}
        - {name: rename, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: copy, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: link, in: query, allowEmptyValue: true, schema: {type: string}}
        - {$ref: "#/components/parameters/version"}
        - {name: uploads, in: query, allowEmptyValue: true, schema: {type: string}}
        - {$ref: "#/components/parameters/upload"}
        - {name: share, in: query, schema: {type: integer, minimum: 1, maximum: 604800}}
      requestBody:
        content:
          "*/*": {schema: {type: string, format: binary}}
          application/json: {schema: {oneOf: [{$ref: "#/components/schemas/Target"}, {$ref: "#/components/schemas/PartList"}]}}
      responses:
        "201":
          description: Stored, copied, completed, or the upload that was started
          content:
            application/json: {schema: {anyOf: [{$ref: "#/components/schemas/Object"}, {$ref: "#/components/schemas/Upload"}]}}
        "200": {description: The link to share, content: {application/json: {schema: {$ref: "#/components/schemas/Share"}}}}
        "204": {description: Renamed or linked}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [objects]
      operationId: patchObject
      summary: Change an object in place
      description: |
        Exactly one of: the header Content-Range (`bytes FIRST-LAST/*`) writes the body there; `?append` writes it at the end; `?truncate=SIZE`
        sets the size; `?attributes` takes a SetAttr. The change is of the file that the key leads to when it is made. One that was
        replaced since the request came (409), or renamed or removed (404), is unchanged. Where the
        bucket keeps versions, each change of the content, of the type or of user metadata leaves what was before as one (up to 64 GiB);
        mode, owner, times and extended attributes are changed in the version that is there.
      parameters:
        - {$ref: "#/components/parameters/session"}
        - {$ref: "#/components/parameters/seq"}
        - {$ref: "#/components/parameters/ifMatch"}
        - {name: Content-Range, in: header, schema: {type: string}}
        - {name: append, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: truncate, in: query, schema: {type: integer}}
        - {name: attributes, in: query, allowEmptyValue: true, schema: {type: string}}
      requestBody:
        content:
          "*/*": {schema: {type: string, format: binary}}
          application/json: {schema: {$ref: "#/components/schemas/SetAttr"}}
      responses:
        "200": {$ref: "#/components/responses/Stored"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [objects]
      operationId: deleteObject
      summary: Remove an object, an extended attribute (?xattr=), an upload (?upload=) or, for good, a version (?version=)
      parameters:
        - {$ref: "#/components/parameters/version"}
        - {$ref: "#/components/parameters/session"}
        - {$ref: "#/components/parameters/seq"}
        - {$ref: "#/components/parameters/ifMatch"}
        - {name: xattr, in: query, schema: {type: string}}
        - {$ref: "#/components/parameters/upload"}
      responses:
        "204": {description: Removed}
        default: {$ref: "#/components/responses/Problem"}

  /buckets:
    get:
      tags: [buckets]
      operationId: listBuckets
      summary: All buckets by name
      responses:
        "200": {description: The buckets, content: {application/json: {schema: {$ref: "#/components/schemas/BucketList"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [buckets]
      operationId: createBucket
      summary: Make a bucket
      parameters: [{$ref: "#/components/parameters/session"}, {$ref: "#/components/parameters/seq"}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NewBucket"}}}}
      responses:
        "201": {description: The bucket, content: {application/json: {schema: {$ref: "#/components/schemas/Bucket"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: getBucket
      summary: Describe a bucket
      responses:
        "200": {description: The bucket, content: {application/json: {schema: {$ref: "#/components/schemas/Bucket"}}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [buckets]
      operationId: patchBucket
      summary: Change how a bucket's data is kept, how much it may hold, whether it keeps versions, who is told of changes, or what ends when
      description: >-
        What is written from now on is kept so at once; what is there is rewritten in the background, and rewriting tells how far that is.
        The same storage once more has everything looked at again. 400 when the cluster has too few nodes.
        A quota needs the role owner in all buckets (403): it binds the bucket's owner, too. So does a webhook: the nodes send requests to wherever it says.
      parameters: [{$ref: "#/components/parameters/session"}, {$ref: "#/components/parameters/seq"}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/BucketChange"}}}}
      responses:
        "200": {description: The bucket, content: {application/json: {schema: {$ref: "#/components/schemas/Bucket"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [buckets]
      operationId: deleteBucket
      summary: Remove an empty bucket
      responses:
        "204": {description: Removed}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/objects:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: listObjects
      summary: A page of keys in byte order
      description: "A page of about 4 MiB, user metadata included, is ended before its limit: there is more while there is a cursor. Objects that who asks may not read come without sha256, content_type and meta."
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: delimiter, in: query, schema: {type: string}, description: groups keys into common prefixes}
        - {name: after, in: query, schema: {type: string}, description: only keys behind this one}
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/ObjectList"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/uploads:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: listUploads
      summary: A page of the multipart uploads under way
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: after, in: query, schema: {type: string}, description: only keys behind this one}
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/UploadList"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/versions:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: listVersions
      summary: A page of the versions of objects, by key, the latest of each first
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: delimiter, in: query, schema: {type: string}, description: groups keys into common prefixes}
        - {name: after, in: query, schema: {type: string}, description: only keys behind this one}
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/VersionList"}}}}
        default: {$ref: "#/components/responses/Problem"}

  /fs/resolve:
    get:
      tags: [files]
      operationId: resolve
      summary: The inode at the end of a path
      parameters:
        - {name: bucket, in: query, required: true, schema: {type: string}}
        - {name: path, in: query, schema: {type: string}, description: "\"\" is the bucket's root; symlinks are not followed"}
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: getAttr
      summary: The record of an inode, and the content of a small file where it is asked for
      parameters:
        - {name: room, in: query, allowEmptyValue: true, schema: {type: string}, description: "tell how many bytes more fit, where that is few"}
        - {name: content, in: query, schema: {type: integer, minimum: 1}, description: "the content comes along where it has at most so many bytes (and at most 1 MiB): the header Bucketdb-Record tells then how many bytes of the body are the record, and the rest is the content"}
        - {name: known, in: query, schema: {type: integer}, description: the version whose content need not come along}
      responses:
        "200":
          description: The record
          headers: {Bucketdb-Record: {schema: {type: integer}, description: "where the content came along: the length of the record before it"}}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Inode"}}
            application/octet-stream: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [files]
      operationId: setAttr
      summary: Change attributes, the size among them
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/SetAttr"}}}}
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/content:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: readContent
      summary: Read bytes of a file; Range and conditions as for objects
      parameters:
        - {name: Range, in: header, schema: {type: string}}
        - {name: version, in: query, schema: {type: integer}, description: 412 unless the content is of this version}
      responses:
        "200": {description: The whole file, content: {"*/*": {schema: {type: string, format: binary}}}}
        "206": {description: The range, content: {"*/*": {schema: {type: string, format: binary}}}}
        "304": {$ref: "#/components/responses/NotModified"}
        default: {$ref: "#/components/responses/Problem"}
    put:
      tags: [files]
      operationId: writeContent
      summary: Write the body at an offset, or at the end
      parameters:
        - {name: offset, in: query, schema: {type: integer}}
        - {name: append, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: truncate, in: query, allowEmptyValue: true, schema: {type: string}, description: the file ends where the write ends}
        - {name: Bucketdb-Attr, in: header, schema: {type: string}, description: a SetAttr without size that is applied in the same step}
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses: {"200": {$ref: "#/components/responses/Written"}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: punch
      summary: Make a hole; the size stays, or grows to where it ends
      parameters:
        - {name: offset, in: query, required: true, schema: {type: integer}}
        - {name: length, in: query, required: true, schema: {type: integer}}
        - {name: grow, in: query, allowEmptyValue: true, schema: {type: string}, description: the file ends at offset+length or behind it; length may be 0}
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/copy:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: copyRange
      summary: Share bytes of another file with this one; no data moves
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/CopyRange"}}}}
      responses: {"200": {$ref: "#/components/responses/Written"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/draft:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: draft
      summary: Make a draft of this file, to gather changes that are to show together
      description: A draft is an empty file without a name, written and read by its number. It counts in the quota, and goes with its file, or when nobody has written it for an hour.
      responses: {"201": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/publish:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: publish
      summary: Lay what a draft holds over this file, and end the draft
      description: The file is cut at `attr.size` before, if that is given, and stays as it is where the draft has a hole. It is one step where nothing of the file stays, or some hundred pieces change; else several, which go on though the client leaves.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Publish"}}}}
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/dirs/{inode}/room:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: reserve
      summary: Reserve room in this directory's bucket for writes that are to come
      description: It sets what the node keeps for the session of the request's token, for 10 seconds; 0 gives it back. The session's writes at this node use it up, and no quota refuses them until then.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ReserveRequest"}}}}
      responses:
        "200": {description: What is reserved now, content: {application/json: {schema: {$ref: "#/components/schemas/Reservation"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/dirs/{inode}/snap:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: snap
      summary: Say that a file is about to be changed in place
      description: Its content is kept as a version where its bucket keeps them, and a webhook is told of the change under this name.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Snap"}}}}
      responses: {"204": {description: "It is kept, or need not be"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/seek:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: seek
      summary: The first offset from one on that has data; 416 when there is none
      parameters:
        - {name: offset, in: query, schema: {type: integer}}
        - {name: hole, in: query, allowEmptyValue: true, schema: {type: string}, description: the first that has none; the end of the file is one}
        - {name: block, in: query, schema: {type: integer, minimum: 1, default: 1}, description: "go by blocks of so many bytes: one with any data is data; in the first 16 KiB one of zeros may be a hole"}
      responses:
        "200":
          description: Found
          content: {application/json: {schema: {type: object, required: [offset], additionalProperties: false, properties: {offset: {type: integer}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/inodes/{inode}/xattr:
    parameters: [{$ref: "#/components/parameters/inode"}, {$ref: "#/components/parameters/name"}]
    put:
      tags: [files]
      operationId: setXattr
      summary: Set an extended attribute to the body
      parameters:
        - {name: create, in: query, allowEmptyValue: true, schema: {type: string}, description: refuse one that exists}
        - {name: replace, in: query, allowEmptyValue: true, schema: {type: string}, description: refuse one that does not}
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses: {"204": {description: Set}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: removeXattr
      summary: Remove an extended attribute
      responses: {"204": {description: Removed}, default: {$ref: "#/components/responses/Problem"}}
  /fs/dirs/{inode}/entries:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: readDir
      summary: A page of a directory's entries; ?plus adds their records
      description: |
        The records stand without extended attributes and user metadata; /fs/inodes/{inode} has them. A page of about 4 MiB is ended before its limit: there
        is more while there is a cursor. Any name may be the cursor, too: the page has what comes behind it.
      parameters:
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
        - {name: plus, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: all, in: query, allowEmptyValue: true, schema: {type: string}, description: "as plus, but with every entry under its own name instead of an alias, and with a name whose file is lost, without a record"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/DirPage"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/dirs/{inode}/versions:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: earlierVersions
      summary: The files of a directory that have earlier versions, removed ones too; with ?name the earlier versions of one
      description: |
        Each file stands with the number of the latest of its earlier versions. The versions of one stand under their ids, the latest first, with their records, but
        for extended attributes and user metadata; /fs/inodes/{inode} has them, and the content. Delete markers are left out. 404 where the bucket never kept versions.
      parameters:
        - {name: name, in: query, schema: {type: string}, description: "a name in the directory, which need not lead to anything now"}
        - {name: version, in: query, schema: {type: string}, description: "with name: the version of this id alone"}
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/DirPage"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/dirs/{inode}/entry:
    parameters: [{$ref: "#/components/parameters/inode"}, {$ref: "#/components/parameters/name"}]
    get:
      tags: [files]
      operationId: lookup
      summary: The inode behind a name
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
    post:
      tags: [files]
      operationId: create
      summary: Make a file, directory, symlink, fifo, socket or device
      parameters: [{name: parent, in: query, allowEmptyValue: true, schema: {type: string}, description: tell the directory's record after it}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NewNode"}}}}
      responses:
        "200": {description: The file was there, content: {application/json: {schema: {$ref: "#/components/schemas/Created"}}}}
        "201": {description: Made, content: {application/json: {schema: {$ref: "#/components/schemas/Created"}}}}
        default: {$ref: "#/components/responses/Problem"}
    put:
      tags: [files]
      operationId: createWith
      summary: Make a file with its whole content and attributes in one step
      parameters:
        - {name: Bucketdb-Node, in: header, schema: {type: string}, description: a NewNode}
        - {name: Bucketdb-Attr, in: header, schema: {type: string}, description: a SetAttr without size}
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses: {"201": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: unlink
      summary: Remove a name; with ?dir an empty directory
      parameters:
        - {name: dir, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: parent, in: query, allowEmptyValue: true, schema: {type: string}, description: tell the directory's record after it}
      responses:
        "200": {description: "Removed, with ?parent", content: {application/json: {schema: {$ref: "#/components/schemas/Removed"}}}}
        "204": {description: Removed}
        default: {$ref: "#/components/responses/Problem"}
  /fs/dirs/{inode}/tmpfile:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: tmpfile
      summary: Make a regular file without a name, which lives while the session holds it
      description: A link gives it a name, unless it was made with exclusive.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/TmpfileRequest"}}}}
      responses: {"201": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/dirs/{inode}/link:
    parameters: [{$ref: "#/components/parameters/inode"}, {$ref: "#/components/parameters/name"}]
    post:
      tags: [files]
      operationId: link
      summary: Give an inode another name
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LinkRequest"}}}}
      responses: {"201": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/dirs/{inode}/rename:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: rename
      summary: Move an entry, atomically, over what is there
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/RenameRequest"}}}}
      responses: {"204": {description: Moved}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/locks:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: lock
      summary: Take an advisory lock for the token's session, without a wait
      description: |
        It takes the place of what the owner has in the range. The session must be registered (/fs/sessions/{session}). A token has one answer: a repeated
        request is told the same.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LockRequest"}}}}
      responses: {"200": {$ref: "#/components/responses/LockAnswer"}, default: {$ref: "#/components/responses/Problem"}}
    get:
      tags: [files]
      operationId: testLock
      summary: Whether a lock would be granted
      parameters:
        - {$ref: "#/components/parameters/lockClass"}
        - {$ref: "#/components/parameters/lockOwner"}
        - {$ref: "#/components/parameters/lockFirst"}
        - {$ref: "#/components/parameters/lockLast"}
        - {name: session, in: query, schema: {type: string}, description: whose owner it is}
        - {name: exclusive, in: query, allowEmptyValue: true, schema: {type: string, enum: ["", "true", "1", "false", "0"]}, description: "without a value true, missing false"}
      responses: {"200": {$ref: "#/components/responses/LockAnswer"}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: unlock
      summary: Give up what an owner of the token's session has in a range
      parameters:
        - {$ref: "#/components/parameters/lockClass"}
        - {$ref: "#/components/parameters/lockOwner"}
        - {$ref: "#/components/parameters/lockFirst"}
        - {$ref: "#/components/parameters/lockLast"}
      responses: {"204": {description: Given up}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/locks/wait:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: waitForLock
      summary: Take an advisory lock, and wait for what is in the way
      description: |
        When wait_ms is over the answer is that it is not granted: ask again with the same token, which keeps its place for two seconds, or cancel. A
        wait that would never end is refused (Deadlock) for one of those who wait in the circle; of locks of the class posix alone.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LockRequest"}}}}
      responses: {"200": {$ref: "#/components/responses/LockAnswer"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/locks/cancel:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: cancelLock
      summary: End the request for a lock that has this token; granted means that it had been before, else it never will be
      responses: {"200": {$ref: "#/components/responses/LockAnswer"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/sessions/{session}:
    parameters: [{name: session, in: path, required: true, schema: {type: string}, description: the session of a client's tokens}]
    post:
      tags: [files]
      operationId: openLease
      summary: Register a session, so that it may lock
      description: |
        It must be renewed (PUT) within the lease of the answer, counted from before the request. Else it is ended: no mutation under its tokens is made any
        more (SessionEnded), and then its locks go to others.
      responses: {"200": {$ref: "#/components/responses/Lease"}, default: {$ref: "#/components/responses/Problem"}}
    put:
      tags: [files]
      operationId: renewLease
      summary: Begin the lease of a session anew
      responses: {"200": {$ref: "#/components/responses/Lease"}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: closeLease
      summary: End a session for good; its locks go soon after
      responses: {"204": {description: Ended}, default: {$ref: "#/components/responses/Problem"}}
  /fs/hold:
    post:
      tags: [files]
      operationId: hold
      summary: Keep unlinked files alive while a session has them open; without inodes, renew the session
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/HoldRequest"}}}}
      responses: {"204": {description: Held}, default: {$ref: "#/components/responses/Problem"}}
  /fs/release:
    post:
      tags: [files]
      operationId: release
      summary: End holds
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/HoldRequest"}}}}
      responses: {"204": {description: Released}, default: {$ref: "#/components/responses/Problem"}}
  /fs/accessed:
    post:
      tags: [files]
      operationId: accessed
      summary: Tell when files were read last
      description: Nothing but the atime changes, and only where it is still the one that was seen before.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/AccessedRequest"}}}}
      responses: {"204": {description: Noted}, default: {$ref: "#/components/responses/Problem"}}
  /fs/usage:
    get:
      tags: [files]
      operationId: usage
      summary: The capacity of the cluster
      description: In bytes of files, whatever their copies or shards take. A node that does not answer counts as it last did.
      parameters:
        - {name: inode, in: query, schema: {$ref: "#/components/schemas/ID"}, description: "the capacity as its bucket has it: by its storage, and no more than the quota and what is left of that, summed up anew"}
      responses:
        "200": {description: The capacity, content: {application/json: {schema: {$ref: "#/components/schemas/Usage"}}}}
        default: {$ref: "#/components/responses/Problem"}

  /events:
    get:
      tags: [cluster]
      operationId: events
      summary: The stream of changes, one Event a line
      description: |
        The first line is a heartbeat: every change after it will be told. A line comes every 500 ms at least. An event of kind `gap` says that events of
        its partition before its index are lost. A heartbeat with `"behind": true` says that changes may be told late until one comes without it: the node
        misses a partition's leader, and may be cut off.
      parameters:
        - {name: since, in: query, schema: {type: string}, description: "PARTITION:INDEX,PARTITION:INDEX; a partition that is absent starts now"}
      responses:
        "200": {description: The stream, content: {application/x-ndjson: {schema: {type: string}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster:
    get:
      tags: [cluster]
      operationId: cluster
      summary: The state of this node and its partitions, and of the cluster
      description: |
        It asks every node, and waits a second for those that do not answer. `old`: the control group did not answer, and the cluster is shown as this node last heard of it.
      responses:
        "200": {description: The state, content: {application/json: {schema: {$ref: "#/components/schemas/Cluster"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/nodes:
    get:
      tags: [cluster]
      operationId: clusterNodes
      summary: Every node, as it is on record, and what it tells of itself now
      responses:
        "200": {description: The nodes, content: {application/json: {schema: {$ref: "#/components/schemas/Nodes"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/nodes/{node}:
    parameters: [{$ref: "#/components/parameters/node"}]
    patch:
      tags: [cluster]
      operationId: changeNode
      summary: Change a node's weight or zone
      description: Data begins to move when it is answered; `progress` of GET /cluster tells how much is left.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NodeChange"}}}}
      responses: {"204": {description: It is changed}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [cluster]
      operationId: removeNode
      summary: End a node's membership for ever
      description: |
        Refused (409, Busy) while the node has what the cluster needs: one that runs must have been drained; one that is silent for five seconds is marked as gone, and everything it has must be elsewhere. Its store never
        comes back; its id may, with empty directories.
      responses: {"204": {description: It is removed}, default: {$ref: "#/components/responses/Problem"}}
  /cluster/nodes/{node}/drain:
    parameters: [{$ref: "#/components/parameters/node"}]
    post:
      tags: [cluster]
      operationId: drain
      summary: Begin to move everything that a node has to others
      description: The answer comes when that is on record; GET /cluster/nodes tells when the node is `empty`, or by its `note` why it will not be.
      responses: {"204": {description: It begins}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [cluster]
      operationId: undrain
      summary: Let a node that is drained take data again
      responses: {"204": {description: It does}, default: {$ref: "#/components/responses/Problem"}}
  /cluster/partitions:
    get:
      tags: [cluster]
      operationId: clusterPartitions
      summary: Where the replicas of every partition are and shall be, and how the chunk groups stand
      responses:
        "200": {description: The partitions, content: {application/json: {schema: {$ref: "#/components/schemas/Placement"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/partitions/{partition}/transfer:
    parameters: [{name: partition, in: path, required: true, schema: {type: integer, minimum: 0, maximum: 65535}, description: 0 is the control group}]
    post:
      tags: [cluster]
      operationId: transferLeadership
      summary: Have another node lead a partition for a while
      description: |
        Answered when the other node leads. After `keep` the cluster hands the leadership back to the preferred node, which is the first that is `planned`; it does so at once when
        the node restarts. Refused where the node has no replica in force (400), is drained, gone, silent or far behind (409). To repeat it is harmless.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LeadershipTransfer"}}}}
      responses:
        "200": {description: Who leads now, content: {application/json: {schema: {$ref: "#/components/schemas/Leadership"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/settings:
    get:
      tags: [cluster]
      operationId: settings
      summary: The cluster's settings
      responses:
        "200": {description: The settings, content: {application/json: {schema: {$ref: "#/components/schemas/Settings"}}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [cluster]
      operationId: configure
      summary: Change some of the cluster's settings
      description: What the body does not name stays; a name that is not known is refused.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/SettingsChange"}}}}
      responses:
        "200": {description: All settings as they are now, content: {application/json: {schema: {$ref: "#/components/schemas/Settings"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/check:
    get:
      tags: [cluster]
      operationId: check
      summary: Compare this node's store with its invariants
      description: |
        Every name leads to an inode and every inode has its names, counts are right, and every chunk on record is on disk and the other way round.
        All metadata is read, no data: bytes are checked when they are read. A problem is told only when it stands in three looks, so that a change
        under way is not taken for one. It is exact where `open` and `garbage` are 0. One check runs at a time (else 409, Busy); it takes 64 MiB at
        most, whatever the store holds, and its answer comes when it is done, after 30 minutes at most.
      responses:
        "200": {description: "What was found; `ok` says whether that is nothing", content: {application/json: {schema: {$ref: "#/components/schemas/CheckResult"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /users:
    get:
      tags: [users]
      operationId: listUsers
      summary: All users with access keys and grants, without secrets
      responses:
        "200": {description: The users, content: {application/json: {schema: {$ref: "#/components/schemas/Users"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [users]
      operationId: addUser
      summary: Make a user without keys
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}}
      responses:
        "204": {description: It is there}
        default: {$ref: "#/components/responses/Problem"}
  /users/{user}:
    parameters: [{$ref: "#/components/parameters/user"}]
    delete:
      tags: [users]
      operationId: removeUser
      summary: End a user with all keys and grants
      description: Its buckets stay, and belong to a later user of that name.
      responses:
        "204": {description: It is gone}
        default: {$ref: "#/components/responses/Problem"}
  /users/{user}/keys:
    parameters: [{$ref: "#/components/parameters/user"}]
    post:
      tags: [users]
      operationId: addKey
      summary: Give a user an access key that the client made
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NewKey"}}}}
      responses:
        "204": {description: "It works, here and through every other node"}
        default: {$ref: "#/components/responses/Problem"}
  /users/{user}/keys/{key}:
    parameters: [{$ref: "#/components/parameters/user"}, {name: key, in: path, required: true, schema: {type: string}, description: an access key}]
    delete:
      tags: [users]
      operationId: removeKey
      summary: End an access key, and the tokens made with it
      description: This node refuses it from now on, all others within some seconds.
      responses:
        "204": {description: It is gone}
        default: {$ref: "#/components/responses/Problem"}
  /users/{user}/grants:
    parameters: [{$ref: "#/components/parameters/user"}]
    put:
      tags: [users]
      operationId: grant
      summary: Say what a user may do in a bucket
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}}
      responses:
        "204": {description: It holds}
        default: {$ref: "#/components/responses/Problem"}
  /login:
    get:
      tags: [users]
      operationId: whoAmI
      summary: Who uses this browser, and whether anybody has to log in
      responses:
        "200": {description: Who it is, content: {application/json: {schema: {$ref: "#/components/schemas/Login"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [users]
      operationId: login
      summary: Log a browser in
      description: |
        The answer sets a cookie that stands for the access key for 12 hours, and no longer than the key is there. A change by it needs the header Bucketdb-Csrf, with any value.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [access_key, secret_key], properties: {access_key: {type: string}, secret_key: {type: string}}}}}}
      responses:
        "200": {description: Who it is, content: {application/json: {schema: {$ref: "#/components/schemas/Login"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [users]
      operationId: logout
      summary: End the login of this browser
      responses:
        "204": {description: It has ended}
        default: {$ref: "#/components/responses/Problem"}
  /:
    get:
      tags: [cluster]
      operationId: dashboard
      summary: The dashboard, a page for browsers
      responses: {"200": {description: The page, content: {text/html: {schema: {type: string}}}}, default: {$ref: "#/components/responses/Problem"}}
  /dashboard/{file}:
    parameters: [{name: file, in: path, required: true, schema: {type: string}}]
    get:
      tags: [cluster]
      operationId: dashboardFile
      summary: A file of the dashboard
      responses: {"200": {description: The file, content: {"*/*": {schema: {type: string}}}}, "304": {$ref: "#/components/responses/NotModified"}, default: {$ref: "#/components/responses/Problem"}}
  /healthz:
    get:
      tags: [cluster]
      operationId: healthz
      summary: The process answers
      responses: {"200": {$ref: "#/components/responses/Health"}, default: {$ref: "#/components/responses/Problem"}}
  /readyz:
    get:
      tags: [cluster]
      operationId: readyz
      summary: The node serves; 503 while it starts or is cut off from the majority, with the reason
      responses: {"200": {$ref: "#/components/responses/Health"}, default: {$ref: "#/components/responses/Problem"}}
  /metrics:
    get:
      tags: [cluster]
      operationId: metrics
      summary: Figures for Prometheus
      responses: {"200": {description: The figures, content: {"*/*": {schema: {type: string}}}}, default: {$ref: "#/components/responses/Problem"}}
  /diagnosis:
    get:
      tags: [cluster]
      operationId: diagnosis
      summary: What this node knows of itself, for who looks for a fault
      description: The end of its log, its settings, figures, build, limits and machine, and profiles of goroutines and heap. Secrets are removed. `bucketdb diagnose` gathers those of all nodes.
      responses:
        "200": {description: A tar archive, content: {application/x-tar: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /openapi.json:
    get:
      tags: [cluster]
      operationId: openapi
      summary: This document
      responses: {"200": {description: The document, content: {application/json: {schema: {type: object}}}}, default: {$ref: "#/components/responses/Problem"}}

components:
  parameters:
    bucket: {name: bucket, in: path, required: true, schema: {type: string}}
    key: {name: key, in: path, required: true, schema: {type: string}, description: "the rest of the path, slashes included"}
    user: {name: user, in: path, required: true, schema: {type: string}, description: a user's name}
    node: {name: node, in: path, required: true, schema: {type: string}, description: a node's id}
    inode: {name: inode, in: path, required: true, schema: {$ref: "#/components/schemas/ID"}}
    lockClass: {name: class, in: query, required: true, schema: {type: string, enum: [posix, flock]}}
    lockOwner: {name: owner, in: query, required: true, schema: {type: string}, description: a number of 64 bits}
    lockFirst: {name: first, in: query, schema: {type: integer, format: int64}, description: "first byte; without it 0"}
    lockLast: {name: last, in: query, schema: {type: integer, format: int64}, description: "last byte; without it to the end of the file"}
    name: {name: name, in: query, required: true, schema: {type: string}, description: "any bytes but '/' and NUL, percent-encoded"}
    cursor: {name: cursor, in: query, schema: {type: string}, description: of the page before}
    limit: {name: limit, in: query, schema: {type: integer, minimum: 1}}
    version: {name: version, in: query, schema: {type: string}, description: id of a version; without it the latest one}
    upload: {name: upload, in: query, schema: {type: string}, description: id of a multipart upload}
    ifMatch: {name: If-Match, in: header, schema: {type: string}}
    ifNoneMatch: {name: If-None-Match, in: header, schema: {type: string}}
    ifUnmodifiedSince: {name: If-Unmodified-Since, in: header, schema: {type: string}}
    session: {name: Bucketdb-Session, in: header, schema: {type: string}, description: 32 hexadecimal digits that name the client process}
    seq: {name: Bucketdb-Seq, in: header, schema: {type: integer, minimum: 1}, description: "one number, one mutation; Bucketdb-Ack tells up to which number no result is needed any more, Bucketdb-Retry: 1 that this one may have been sent before"}
  requestBodies:
    Bytes: {content: {"*/*": {schema: {type: string, format: binary}}}}
  responses:
    Problem: {description: A problem, content: {application/json: {schema: {$ref: "#/components/schemas/Problem"}}}}
    NotModified: {description: The client's copy is current}
    Stored: {description: The object, content: {application/json: {schema: {$ref: "#/components/schemas/Object"}}}}
    Inode: {description: The record, content: {application/json: {schema: {$ref: "#/components/schemas/Inode"}}}}
    LockAnswer: {description: "Whether it is granted, and what is in the way", content: {application/json: {schema: {$ref: "#/components/schemas/LockAnswer"}}}}
    Lease: {description: How long the session may lock, content: {application/json: {schema: {$ref: "#/components/schemas/Lease"}}}}
    Written: {description: The new record and where the bytes went, content: {application/json: {schema: {$ref: "#/components/schemas/Written"}}}}
    Health: {description: It does, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
  schemas:
    Login:
      type: object
      required: [required]
      properties:
        required: {type: boolean, description: the node asks for credentials}
        user: {type: string}
        role: {type: string, enum: [read, write, owner], description: in all buckets}
    ID: {type: string, pattern: "^[0-9a-f]{0,16}$", description: inode number in hexadecimal digits}
    Nanoseconds: {type: string, pattern: "^-?[0-9]+$", description: since 1970}
    Hex: {type: string, pattern: "^([0-9a-f]{2})*$"}
    Name:
      description: a string, or its bytes where they are not UTF-8
      oneOf:
        - {type: string}
        - {type: object, required: [base64], additionalProperties: false, properties: {base64: {type: string}}}
    Meta: {type: object, additionalProperties: {type: string}}
    Users:
      type: object
      required: [users]
      additionalProperties: false
      properties:
        users:
          type: array
          items:
            type: object
            required: [name, keys, grants]
            additionalProperties: false
            properties:
              name: {type: string}
              keys:
                type: array
                items: {type: object, required: [access_key, created], additionalProperties: false, properties: {access_key: {type: string}, created: {type: string, format: date-time}}}
              grants: {type: array, items: {$ref: "#/components/schemas/Grant"}}
    Grant:
      type: object
      required: [bucket, role]
      additionalProperties: false
      properties:
        bucket: {$ref: "#/components/schemas/Name"}
        role: {type: string, enum: [none, read, write, owner], description: "each includes those before it; in the bucket * it is the role in all of them"}
    NewKey:
      type: object
      required: [access_key, secret_key]
      additionalProperties: false
      properties:
        access_key: {type: string, description: "3 to 128 of A-Z a-z 0-9 . _ - @ + ="}
        secret_key: {type: string, minLength: 8, maxLength: 128}
        instead: {type: string, description: an access key of the user that ends in the same step}
    Problem:
      type: object
      required: [kind, message, hint, request_id]
      additionalProperties: false
      properties:
        kind: {type: string}
        message: {type: string}
        hint: {type: string, description: what to do}
        request_id: {type: string}
    Object:
      type: object
      required: [bucket, key, size, etag, modified, inode, version]
      additionalProperties: false
      properties:
        bucket: {$ref: "#/components/schemas/Name"}
        key: {$ref: "#/components/schemas/Name"}
        size: {type: integer, format: int64}
        etag: {type: string, description: without quotes}
        sha256: {$ref: "#/components/schemas/Hex"}
        modified: {type: string, format: date-time, description: "the POSIX mtime, which clients can set"}
        last_modified: {type: string, format: date-time, description: "when the content under the key last changed, as in Last-Modified"}
        type: {type: string, enum: [symlink, fifo, socket, char, block], description: "absent for files and directories; GET and HEAD send it as Bucketdb-Type"}
        target: {$ref: "#/components/schemas/Name"}
        content_type: {type: string, description: "the one that was given, or else that of the key's extension"}
        meta: {$ref: "#/components/schemas/Meta"}
        inode: {$ref: "#/components/schemas/ID"}
        version: {type: integer, format: int64}
    ObjectList:
      type: object
      required: [objects]
      additionalProperties: false
      properties:
        objects: {type: array, items: {$ref: "#/components/schemas/Object"}}
        prefixes: {type: array, items: {$ref: "#/components/schemas/Name"}}
        cursor: {type: string}
    Snap:
      type: object
      required: [name, inode]
      additionalProperties: false
      properties: {name: {$ref: "#/components/schemas/Name"}, inode: {$ref: "#/components/schemas/ID"}}
    VersionList:
      type: object
      required: [versions]
      additionalProperties: false
      properties:
        versions:
          type: array
          items:
            type: object
            required: [object, id]
            additionalProperties: false
            properties:
              object: {$ref: "#/components/schemas/Object"}
              id: {type: string}
              latest: {type: boolean, description: "what the key leads to, or the delete marker because of which it leads to nothing"}
              marker: {type: boolean, description: "a delete marker, which has no content"}
        prefixes: {type: array, items: {$ref: "#/components/schemas/Name"}}
        cursor: {type: string}
    Share:
      type: object
      required: [path]
      properties:
        path: {type: string, description: with its query; good at the host that was asked}
        expires: {type: string, format: date-time, description: "no longer than the access key is there; missing: the node asks nobody for credentials"}
    Target:
      type: object
      required: [key]
      properties:
        bucket: {$ref: "#/components/schemas/Name"}
        key: {$ref: "#/components/schemas/Name"}
        no_replace: {type: boolean, description: "rename: refuse when the target exists"}
        exchange: {type: boolean, description: "rename: swap the two"}
        replace: {type: boolean, description: "copy: content type and metadata from here"}
        content_type: {type: string}
        meta: {$ref: "#/components/schemas/Meta"}
        source_match: {type: array, items: {type: string}, description: "copy: the source's ETag is one of these"}
    NewBucket:
      type: object
      required: [name]
      properties: {name: {$ref: "#/components/schemas/Name"}, owner: {type: string}, storage: {$ref: "#/components/schemas/Storage"}, compression: {$ref: "#/components/schemas/Compression"}}
    Compression:
      type: string
      enum: [default, none, snappy, zstd]
      description: "How what is written in a bucket from now on is compressed on the disks: zstd, snappy, none, or default, which is each node's --compression and is left out in answers."
    BucketChange:
      type: object
      description: What is left out stays as it is.
      properties:
        storage: {$ref: "#/components/schemas/Storage"}
        quota: {$ref: "#/components/schemas/Quota"}
        versioning: {type: boolean, description: whether what is replaced or deleted is kept from now on}
        compression: {$ref: "#/components/schemas/Compression"}
        encryption: {type: boolean, description: whether what is written from now on is encrypted}
        webhook: {$ref: "#/components/schemas/Webhook"}
        lifecycle: {type: array, items: {$ref: "#/components/schemas/LifecycleRule"}, description: "takes the place of all rules before; an empty list takes them away"}
    LifecycleRule:
      type: object
      description: >-
        What ends in a bucket, in the background, as S3's lifecycle rules have it. A rule is for the objects that all of prefix, tags, above and below fit,
        and needs at least one of the fields after those. Days are over with the first midnight (UTC) after them;
        0 is as good as left out: never. A change with a field that is not known, null, or there twice is refused.
      additionalProperties: false
      properties:
        id: {type: string, maxLength: 255, description: "of one's own choice; each once"}
        "off": {type: boolean, description: "the rule is kept, and does nothing"}
        prefix: {type: string, description: of keys}
        tags: {type: object, additionalProperties: {type: string}}
        above: {type: integer, format: int64, description: of more bytes than this}
        below: {type: integer, format: int64, description: of fewer bytes than this}
        days: {type: integer, description: "after its last change an object is deleted; where the bucket keeps versions, it becomes one"}
        date: {type: string, format: date-time, description: "likewise, at this midnight (UTC)"}
        version_days: {type: integer, description: after it was replaced or deleted a version ends}
        keep_versions: {type: integer, maximum: 100, description: "so many of the latest of each key stay all the same"}
        markers: {type: boolean, description: delete markers end behind which there is no version any more}
        upload_days: {type: integer, description: after its start a multipart upload ends that nobody completed}
    Webhook:
      type: object
      description: Who is told of changes in a bucket, with S3's event message. It is set as a whole, by administrators only. The nodes send the requests.
      required: [url]
      additionalProperties: false
      properties:
        url: {type: string, description: "http or https; empty in a change: nobody is told any more"}
        events:
          type: array
          items: {type: string}
          description: "s3:ObjectCreated:Put, :Copy, :CompleteMultipartUpload, s3:ObjectRemoved:Delete, :DeleteMarkerCreated, or the beginning of some with a *; missing: all"
        prefix: {type: string, description: of keys}
        suffix: {type: string, description: of keys}
        authorization: {type: string, writeOnly: true, description: "value of the requests' Authorization header; a single word is a bearer token"}
        secret: {type: string, writeOnly: true, description: "24 to 64 bytes in base64: requests are signed with them as Standard Webhooks has it"}
        authorized: {type: boolean, readOnly: true, description: there is an authorization}
        signed: {type: boolean, readOnly: true, description: there is a secret}
    Quota:
      type: object
      description: What a bucket may hold. What is left out, or 0, has no bound.
      additionalProperties: false
      properties:
        bytes: {type: integer, format: int64, minimum: 0, description: "of its files, each once, whatever the copies"}
        files: {type: integer, format: int64, minimum: 0, description: files and directories}
    BucketUsage:
      type: object
      description: What a bucket holds.
      required: [bytes, files]
      additionalProperties: false
      properties:
        bytes: {type: integer, format: int64}
        files: {type: integer, format: int64, description: files and directories}
    Storage:
      type: object
      description: "How data is kept: {type: replicated, copies: 3}, which is the default, or {type: rs, data: 4, parity: 2}. Each copy or shard is on a node of its own."
      required: [type]
      additionalProperties: false
      properties:
        type: {type: string, enum: [replicated, rs]}
        copies: {type: integer, minimum: 1, maximum: 64}
        data: {type: integer, minimum: 2, maximum: 63}
        parity: {type: integer, minimum: 1, maximum: 62}
    Rewriting:
      type: object
      description: How far the data that was there before a change of storage is with following it; gone when it has.
      required: [started, pass, seen, walked, left]
      additionalProperties: false
      properties:
        started: {type: string, format: date-time}
        pass: {type: integer, description: over the bucket's names; the last one finds nothing to change}
        seen: {type: integer, description: names that this pass has seen}
        walked: {type: boolean, description: the passes are over}
        left: {type: integer, description: about the files of the whole cluster that are to be rewritten}
    Bucket:
      type: object
      required: [name, root, created, storage]
      additionalProperties: false
      properties:
        name: {$ref: "#/components/schemas/Name"}
        owner: {type: string}
        root: {$ref: "#/components/schemas/ID"}
        created: {type: string, format: date-time}
        storage: {$ref: "#/components/schemas/Storage"}
        rewriting: {$ref: "#/components/schemas/Rewriting"}
        quota: {$ref: "#/components/schemas/Quota"}
        versioning: {type: string, enum: [enabled, suspended], description: missing in a bucket that never kept versions}
        compression: {$ref: "#/components/schemas/Compression"}
        encryption: {type: boolean, description: what is written in it is encrypted}
        usage: {$ref: "#/components/schemas/BucketUsage", description: in the answers about this one bucket}
        webhook: {$ref: "#/components/schemas/Webhook"}
        lifecycle: {type: array, items: {$ref: "#/components/schemas/LifecycleRule"}, description: "in the answers about this one bucket, to who may see them"}
    BucketList:
      type: object
      required: [buckets]
      additionalProperties: false
      properties: {buckets: {type: array, items: {$ref: "#/components/schemas/Bucket"}}}
    Upload:
      type: object
      required: [upload, bucket, key, started]
      additionalProperties: false
      properties:
        upload: {type: string}
        bucket: {$ref: "#/components/schemas/Name"}
        key: {$ref: "#/components/schemas/Name"}
        started: {type: string, format: date-time}
    UploadList:
      type: object
      required: [uploads]
      additionalProperties: false
      properties: {uploads: {type: array, items: {$ref: "#/components/schemas/Upload"}}, cursor: {type: string}}
    Part:
      type: object
      required: [number]
      additionalProperties: false
      properties:
        number: {type: integer, minimum: 1, maximum: 10000}
        size: {type: integer, format: int64}
        etag: {type: string}
        sha256: {$ref: "#/components/schemas/Hex"}
        modified: {type: string, format: date-time}
    PartList:
      type: object
      required: [parts]
      additionalProperties: false
      properties: {parts: {type: array, items: {$ref: "#/components/schemas/Part"}}, next: {type: integer}}
    Type: {type: string, enum: [file, dir, symlink, fifo, socket, char, block]}
    Inode:
      type: object
      required: [inode, type, mode, uid, gid, nlink, size, atime, mtime, ctime, btime, version, change]
      additionalProperties: false
      properties:
        inode: {$ref: "#/components/schemas/ID"}
        type: {$ref: "#/components/schemas/Type"}
        mode: {type: integer, description: the bits 07777}
        uid: {type: integer}
        gid: {type: integer}
        nlink: {type: integer}
        size: {type: integer, format: int64}
        blocks: {type: integer, format: int64, description: allocated bytes}
        room: {type: integer, format: int64, description: "about how many bytes more its bucket takes, where that is little: in the answers to create and write"}
        room_in: {$ref: "#/components/schemas/ID", description: "with room: the directory at which some of it is reserved (POST /fs/dirs/{inode}/room)"}
        keeps: {type: boolean, description: "its bucket keeps versions, or tells a webhook of changes: who changes the file in place says so first (POST /fs/dirs/{inode}/snap)"}
        atime: {$ref: "#/components/schemas/Nanoseconds"}
        mtime: {$ref: "#/components/schemas/Nanoseconds"}
        ctime: {$ref: "#/components/schemas/Nanoseconds"}
        btime: {$ref: "#/components/schemas/Nanoseconds"}
        version: {type: integer, format: int64, description: of the content}
        change: {type: integer, format: int64, description: of anything}
        inline: {type: boolean}
        target: {$ref: "#/components/schemas/Name"}
        rdev: {type: integer}
        parent: {$ref: "#/components/schemas/ID"}
        implicit: {type: boolean}
        content_type: {type: string}
        etag: {type: string}
        last_modified: {type: string, description: "Last-Modified in nanoseconds since 1970; if absent, it is mtime"}
        given_etag: {type: boolean, description: the ETag is stored with the file}
        sha256: {$ref: "#/components/schemas/Hex"}
        meta: {$ref: "#/components/schemas/Meta"}
        xattrs:
          type: array
          items:
            type: object
            required: [name, value]
            properties: {name: {$ref: "#/components/schemas/Name"}, value: {type: string, description: base64}}
    SetAttr:
      type: object
      properties:
        mode: {type: integer}
        uid: {type: integer}
        gid: {type: integer}
        size: {type: integer, format: int64}
        atime: {$ref: "#/components/schemas/Nanoseconds"}
        mtime: {$ref: "#/components/schemas/Nanoseconds"}
        content_type: {type: string}
        meta: {$ref: "#/components/schemas/Meta"}
    NewNode:
      type: object
      required: [type]
      properties:
        type: {$ref: "#/components/schemas/Type"}
        mode: {type: integer}
        uid: {type: integer}
        gid: {type: integer}
        rdev: {type: integer}
        target: {$ref: "#/components/schemas/Name"}
        umasked: {type: integer, description: permission bits that the maker's umask took from mode; they count in a directory with a default ACL}
        exclusive: {type: boolean, description: refuse a name that is taken}
        xattrs:
          type: array
          description: extended attributes that it has from the start; of no directory
          items:
            type: object
            required: [name, value]
            properties: {name: {$ref: "#/components/schemas/Name"}, value: {type: string, description: base64}}
        etag: {type: string, description: "the ETag of the content that comes with it, in place of the server's own"}
    Created:
      type: object
      required: [attr, created]
      additionalProperties: false
      properties: {attr: {$ref: "#/components/schemas/Inode"}, created: {type: boolean}, parent: {$ref: "#/components/schemas/Inode"}}
    Removed:
      type: object
      additionalProperties: false
      properties: {parent: {$ref: "#/components/schemas/Inode"}}
    Written:
      type: object
      required: [attr, offset]
      additionalProperties: false
      properties:
        attr: {$ref: "#/components/schemas/Inode"}
        offset: {type: integer, format: int64}
        length: {type: integer, format: int64}
    CopyRange:
      type: object
      required: [source, source_offset, offset, length]
      properties:
        source: {$ref: "#/components/schemas/ID"}
        source_offset: {type: integer, format: int64}
        offset: {type: integer, format: int64}
        length: {type: integer, format: int64}
    Publish:
      type: object
      required: [draft]
      properties:
        draft: {$ref: "#/components/schemas/ID"}
        discard: {type: boolean, description: "only end the draft, and leave the file as it is"}
        min_size: {type: integer, format: int64, description: the file is at least so long afterwards}
        attr: {$ref: "#/components/schemas/SetAttr"}
    DirPage:
      type: object
      required: [entries]
      additionalProperties: false
      properties:
        cursor: {$ref: "#/components/schemas/Name"}
        entries:
          type: array
          items:
            type: object
            required: [name, inode, type]
            additionalProperties: false
            properties:
              name: {$ref: "#/components/schemas/Name"}
              inode: {$ref: "#/components/schemas/ID"}
              type: {$ref: "#/components/schemas/Type"}
              attr: {$ref: "#/components/schemas/Inode"}
              plain: {type: boolean, description: it has no extended attributes}
    TmpfileRequest:
      type: object
      required: [session, node]
      properties: {session: {type: string}, node: {$ref: "#/components/schemas/NewNode"}}
    LinkRequest: {type: object, required: [inode], properties: {inode: {$ref: "#/components/schemas/ID"}}}
    RenameRequest:
      type: object
      required: [name, new_dir, new_name]
      properties:
        name: {$ref: "#/components/schemas/Name"}
        new_dir: {$ref: "#/components/schemas/ID"}
        new_name: {$ref: "#/components/schemas/Name"}
        no_replace: {type: boolean}
        exchange: {type: boolean}
    Lock:
      type: object
      required: [class, owner, first, last]
      additionalProperties: false
      properties:
        class: {type: string, enum: [posix, flock]}
        session: {type: string, description: "in answers whose it is, if it is the session that asks"}
        owner: {type: string, description: a number of 64 bits that the client chooses}
        exclusive: {type: boolean}
        first: {type: integer, format: int64, description: first byte}
        last: {type: integer, format: int64, description: "last byte; 9223372036854775807: to the end of the file, as every flock"}
        pid: {type: integer}
    LockRequest:
      type: object
      required: [class, owner]
      additionalProperties: false
      properties:
        class: {type: string, enum: [posix, flock]}
        owner: {type: string, description: a number of 64 bits that the client chooses}
        exclusive: {type: boolean}
        first: {type: integer, format: int64, description: "first byte; without it 0"}
        last: {type: integer, format: int64, description: "last byte; without it to the end of the file, as every flock"}
        pid: {type: integer}
        wait_ms: {type: integer, description: of /wait}
    LockAnswer:
      type: object
      required: [granted]
      additionalProperties: false
      properties: {granted: {type: boolean}, conflict: {$ref: "#/components/schemas/Lock"}}
    Lease:
      type: object
      required: [lease_ms]
      additionalProperties: false
      properties: {lease_ms: {type: integer}}
    AccessedRequest:
      type: object
      required: [reads]
      properties:
        reads:
          type: array
          maxItems: 1000
          items:
            type: object
            required: [inode, was, at]
            properties: {inode: {$ref: "#/components/schemas/ID"}, was: {type: integer}, at: {type: integer}}
    HoldRequest:
      type: object
      required: [session]
      properties: {session: {type: string}, inodes: {type: array, items: {$ref: "#/components/schemas/ID"}}}
    ReserveRequest:
      type: object
      properties:
        least: {type: integer, format: int64, description: "bytes in all, with those that are reserved already"}
        most: {type: integer, format: int64, description: "granted where there is plenty"}
    Reservation:
      type: object
      required: [bytes]
      additionalProperties: false
      properties:
        bytes: {type: integer, format: int64, description: "fewer than least: refused, and what was reserved before stays"}
        quota: {type: boolean, description: "of a refusal: the quota is in the way, not the disks"}
        contested: {type: boolean, description: "of a refusal: there would be room but for other reservations, of which some may be given back"}
    Usage:
      type: object
      required: [total_bytes, free_bytes, total_inodes, free_inodes]
      additionalProperties: false
      properties:
        total_bytes: {type: integer}
        free_bytes: {type: integer}
        total_inodes: {type: integer}
        free_inodes: {type: integer}
        quota: {type: boolean, description: "with inode: its bucket's quota leaves less than the disks have"}
    Cluster:
      type: object
      required: [node, version, started, ready, usage, partitions, cluster, epoch, old, settings, nodes, progress]
      additionalProperties: false
      properties:
        node: {type: string, description: the node that answers}
        version: {type: string}
        started: {type: string, format: date-time}
        ready: {type: boolean}
        usage: {$ref: "#/components/schemas/Usage"}
        cluster: {type: string, description: the cluster's id}
        epoch: {type: integer, description: "of the cluster's map: rises with every change of it"}
        old: {type: boolean, description: "the control group did not answer: the cluster is shown as the node last heard of it"}
        settings: {$ref: "#/components/schemas/Settings"}
        progress: {$ref: "#/components/schemas/Progress"}
        nodes: {type: array, items: {$ref: "#/components/schemas/ClusterNode"}}
        partitions:
          type: array
          description: those that the node carries
          items:
            type: object
            required: [id, term, applied, durable]
            additionalProperties: false
            properties: {id: {type: integer}, leader: {type: string}, term: {type: integer}, applied: {type: integer}, durable: {type: integer}}
    Nodes:
      type: object
      required: [epoch, old, nodes]
      additionalProperties: false
      properties: {epoch: {type: integer}, old: {type: boolean}, nodes: {type: array, items: {$ref: "#/components/schemas/ClusterNode"}}}
    ClusterNode:
      type: object
      required: [id, state, weight, min_protocol, max_protocol, replicas, planned_replicas, groups, planned_groups, empty, reachable, ready, full, usage, leads, chunks]
      additionalProperties: false
      properties:
        id: {type: string}
        state: {type: string, enum: [joining, up, draining, gone, removed]}
        api: {type: string, description: "where clients reach it, host:port; absent for a node that opens no port"}
        peer: {type: string, description: "where other nodes reach it, host:port"}
        zone: {type: string, description: what fails together}
        weight: {type: integer, description: "the share that it takes beside others; 100 is usual"}
        incarnation: {type: string, description: of its process}
        min_protocol: {type: integer, description: "it speaks these versions of the protocol between nodes"}
        max_protocol: {type: integer}
        replicas: {type: integer, description: "of partitions; of the control group only one with a vote counts"}
        planned_replicas: {type: integer}
        groups: {type: integer, description: chunk groups that name it}
        planned_groups: {type: integer}
        empty: {type: boolean, description: it can be removed}
        note: {type: string, description: "what stands in the way of what was asked for, and what to do"}
        reachable: {type: boolean, description: "it answered the node that answers; what follows is of then"}
        error: {type: string, description: why it is not reachable}
        ready: {type: boolean}
        full: {type: boolean, description: "its disk is down to the reserve: it takes nothing that grows"}
        version: {type: string}
        started: {type: string, format: date-time}
        usage: {$ref: "#/components/schemas/Usage"}
        leads: {type: integer, description: partitions}
        chunks: {$ref: "#/components/schemas/Chunks"}
    Chunks:
      type: object
      description: "what a node knows of the chunks that it has to hold; counts are since it started"
      required: [under_replicated, corrupt, repaired, repaired_bytes, failed, lost, dropped, waiting, bytes_to_go, moving_groups, moves_left, compared]
      additionalProperties: false
      properties:
        under_replicated: {type: integer, description: "live chunks that it lacked when it last compared, less those fetched since"}
        corrupt: {type: integer, description: copies and shards found damaged}
        repaired: {type: integer, description: "fetched from others, also of groups that moved here"}
        repaired_bytes: {type: integer}
        failed: {type: integer, description: repairs that came to nothing several times; the comparisons go on with them}
        lost: {type: integer, description: live chunks of which no holder has a good copy}
        dropped: {type: integer, description: files of chunks that moved away}
        waiting: {type: integer, description: "copies known to be missing or bad, here or at nodes that do not answer, and not dealt with yet"}
        bytes_to_go: {type: integer, description: "that it lacks, and an estimate of those that are to move to it"}
        moving_groups: {type: integer, description: chunk groups of the cluster that are on their way}
        moves_left: {type: integer, description: slots of groups that are not where they are planned}
        compared: {type: integer, description: "when its files were last compared with the owners' lists, Unix seconds; 0: not yet"}
        scrubbed: {type: integer, description: "when all its chunk files had last been read and checked, Unix seconds; 0: never"}
        scrubbing: {type: integer, description: "how far the scrub that is under way is, 1 to 99 percent; 0: none is"}
    Placement:
      type: object
      required: [epoch, old, partitions, groups]
      additionalProperties: false
      properties:
        epoch: {type: integer}
        old: {type: boolean}
        partitions: {type: array, items: {$ref: "#/components/schemas/PlacedPartition"}}
        groups:
          type: array
          description: chunk groups, by the number of holders of a chunk
          items:
            type: object
            required: [width, groups, stable, joint, copying, behind, short]
            additionalProperties: false
            properties: {width: {type: integer}, groups: {type: integer}, stable: {type: integer}, joint: {type: integer}, copying: {type: integer}, behind: {type: integer}, short: {type: integer}}
    PlacedPartition:
      type: object
      required: [id, term, applied, since, replicas, planned, good, wanted, settled]
      additionalProperties: false
      properties:
        id: {type: integer, description: "0 is the control group"}
        leader: {type: string}
        term: {type: integer}
        applied: {type: integer, description: at the leader}
        since: {type: integer, description: epoch of the map at which its replicas last changed}
        replicas:
          type: array
          items:
            type: object
            required: [id, node, state, lost]
            additionalProperties: false
            properties:
              id: {type: string}
              node: {type: string}
              state: {type: string, enum: [joining, created, learner, promoting, in force, demoting, leaving, removed]}
              lost: {type: boolean, description: its log or vote is gone}
        planned: {type: array, items: {type: string}, description: "nodes, the preferred leader first"}
        good: {type: integer, description: "replicas in force on nodes that answer"}
        wanted: {type: integer}
        settled: {type: boolean, description: all is as planned}
    Progress:
      type: object
      required: [done, planned, partitions, partitions_left, under_replicated, leaderless, groups, groups_left, short_groups, bytes_to_go, short_chunks, lost_chunks, reports_to_go]
      additionalProperties: false
      properties:
        done: {type: boolean, description: nothing is left to move}
        planned: {type: boolean, description: "false: the plan is about to be made anew"}
        partitions: {type: integer}
        partitions_left: {type: integer}
        under_replicated: {type: integer, description: partitions}
        leaderless: {type: integer, description: partitions}
        groups: {type: integer, description: chunk groups}
        groups_left: {type: integer}
        short_groups: {type: integer, description: chunk groups}
        bytes_to_go: {type: integer, description: "of chunks, at the nodes that answered"}
        short_chunks: {type: integer, description: that a holder lacks}
        lost_chunks: {type: integer, description: that nobody has whole}
        reports_to_go: {type: integer, description: of missing or bad copies}
    Settings:
      type: object
      required: [rf, voters, gone_after, moves, moves_per_node, group_moves, groups_per_node, hold, repair_rate, rewrite_rate]
      additionalProperties: false
      properties: &settings
        rf: {type: integer, description: "replicas of each partition; fewer while there are fewer nodes"}
        voters: {type: integer, description: of the control group}
        gone_after: {type: string, description: "silence of a node after which others take over what it has, such as 10m0s"}
        moves: {type: integer, description: partitions that move at once}
        moves_per_node: {type: integer}
        group_moves: {type: integer, description: chunk groups that move at once}
        groups_per_node: {type: integer}
        hold: {type: boolean, description: "no chunk's data is dropped, whatever is removed; a recovery sets it"}
        repair_rate: {type: integer, description: "bytes a second that each node mends, and as many again that move to it; 0: what it was started with"}
        rewrite_rate: {type: integer, description: "bytes a second that each node rewrites of buckets whose storage has changed; 0: what it was started with"}
    SettingsChange: {type: object, additionalProperties: false, properties: *settings}
    NodeChange: {type: object, additionalProperties: false, properties: {weight: {type: integer, minimum: 0}, zone: {type: string}}}
    LeadershipTransfer:
      type: object
      additionalProperties: false
      properties:
        node: {type: string, description: "that is to lead; none: any other that can"}
        keep: {type: string, description: "how long before it goes back, as 10m or 90s, up to 24h; none: 10m"}
    Leadership:
      type: object
      required: [partition, leader]
      additionalProperties: false
      properties:
        partition: {type: integer}
        leader: {type: string, description: the node that leads it}
    CheckResult:
      type: object
      required: [node, ok, inodes, dentries, extents, chunks, open, garbage, findings]
      additionalProperties: false
      properties:
        node: {type: string}
        ok: {type: boolean, description: there are no findings}
        inodes: {type: integer}
        dentries: {type: integer}
        extents: {type: integer}
        chunks: {type: integer}
        open: {type: integer, description: changes under way; no fault}
        garbage: {type: integer, description: what waits to be reclaimed; no fault}
        truncated: {type: boolean, description: there are more problems than the findings list}
        findings: {type: array, description: "one a kind, the gravest first", items: {$ref: "#/components/schemas/Finding"}}
    Finding:
      type: object
      required: [kind, meaning, advice, problems]
      additionalProperties: false
      properties:
        kind: {$ref: "#/components/schemas/FindingKind"}
        meaning: {type: string, description: "what it does to the data, for people"}
        advice: {type: string, description: "what to do, for people"}
        problems: {type: array, items: {type: string}, minItems: 1, description: "the places, for people: their words may change. At most 1000"}
        truncated: {type: boolean, description: there are more problems of this kind}
        unlisted: {type: integer, minimum: 1, description: "how many more, by the last look"}
    FindingKind:
      type: string
      description: |
        For programs: the values do not change; a later version may add some. `missing-data`: a chunk is on record and its file is not on disk. `references`: a chunk is
        counted as used more or less often than it is. `names`: names, inodes, types and link counts do not fit together. `stray-data`: a chunk's file is on
        disk and no record names it. `not-checked`: a node did not answer, so it is not known whether it has what it is to have.
        `locks`: the locks of a file do not fit together.
      enum: [missing-data, references, names, stray-data, not-checked, locks, usage]
    Health: {type: object, required: [status], additionalProperties: false, properties: {status: {type: string}}}
