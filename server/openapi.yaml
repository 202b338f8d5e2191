openapi: 3.0.3
info:
  title: BucketDB
  version: "1"
  license: {name: MIT, url: "https://opensource.org/license/mit"}
  description: |
    One namespace with two views: objects by path under /objects, and files by inode number under /fs.

    A key is everything after /objects/BUCKET/, byte for byte. Percent-encode whatever an HTTP client might normalise (a leading `/` and the
    second of `//` as %2F, the components `.` and `..` as %2E and %2E%2E). A proxy may still rewrite the path: see Bucketdb-Path below. A
    new key is valid UTF-8 of 1 to 1024 bytes without NUL; a file that a mount created is served under its path, whatever its bytes, up to
    32 KiB. A key that ends in `/` is a directory.

    If Accept starts with application/cbor, a response below /fs that has records of inodes may be CBOR, as described for entries.

    Every mutation may carry an idempotency token (Bucketdb-Session, Bucketdb-Seq): repeated with the same token, through any node, it is
    applied once. Conditional headers are evaluated atomically with the change. A request is honored in full or refused. An unknown or
    repeated query parameter or JSON field (in any letter case), an invalid combination of them, and a malformed date in a mutation's
    conditions get 400; reads may carry the cache buster `_`. A header that would change the request's meaning but does not apply to it,
    such as Range on a PUT or x-amz-copy-source, gets 501. Content-Range applies only to PATCH. A body with a Content-Encoding is refused
    (501), including aws-chunked. Every error is a Problem, whose kind is also in the header Bucketdb-Error; a success has the header
    Bucketdb-Cluster. A response with neither comes from a proxy and says nothing about an object. Repeat the request's path in the header
    Bucketdb-Path to have it refused (400) if a proxy rewrites the path.

    A node that half works while most others are well adds the header Bucketdb-Faulty. Send further requests to another node.
    An error with the header Bucketdb-Rejected is no verdict on the request: the node objects to its host name, its proxy or the time of its credentials.
    A node that doubts the date adds Bucketdb-Token-Date to the refusal of a token: its date in Unix seconds, a space, and the era of its clock.
    Repeat Bucketdb-Cluster in a request to have any other cluster refuse it (503). A recovered cluster then lists its earlier IDs in Bucketdb-Former-Clusters.

    Any node serves any request, but the leader of its partition is fastest. With `Prefer: bucketdb-leads`, the response has the header
    Bucketdb-Leads: hexadecimal bytes in which bit P%8 of byte P/8 says that this node leads partition P. Bucketdb-Node is its tag.
    With `Prefer: bucketdb-fragments`, a request for an object in a split directory gets Bucketdb-Fragments: INDEX/WAYS=PARTITION,... That
    partition has the names whose XXH64 modulo WAYS is INDEX.
    With `Prefer: bucketdb-chunks`, a node that must relay a range of an inode's content sends Bucketdb-Chunks: FROM-TO=TAG.TAG,... in
    hexadecimal, the parts of that aligned 64 MiB of the file that it lacks, and the nodes that store them.

    A server that requires credentials accepts HTTP Basic (access key and secret), bearer tokens (`bucketdb token`) and AWS Signature V4 for
    the service bucketdb (not s3, which is for the S3 gateway), in a header or the query. It returns 401 without credentials, and 403
    without permission. /objects and /buckets require a role on the bucket: read, write, or owner. Everything else covers all buckets and
    requires the role on all of them, except the health checks and this document.

    A user with a role on only some buckets may use the inode numbers in them, and gets 410 both for deleted files and for files in other
    buckets. A file with names in two buckets, and any file while its bucket's labels are being verified, also needs a path hint: the
    header `Bucketdb-Way: INODE/DIRECTORY/NAME`, with the name percent-encoded. A file without a name needs the header `Bucketdb-Ticket`,
    with the `ticket` that an earlier response had for it.
servers: [{url: /}]
tags:
  - {name: objects, description: Objects by path}
  - {name: buckets, description: Buckets and listings}
  - {name: mirrors, description: Copies of buckets in other clusters}
  - {name: files, description: Files by inode}
  - {name: cluster, description: Node state and the change stream}
  - {name: users, description: "Users, their access keys, and what they may do"}

paths:
  /objects/{bucket}/{key}:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/key"}]
    get:
      tags: [objects]
      operationId: getObject
      summary: Read an object, one range of it or several
      description: |
        `?attributes` returns the file's record instead, `?xattr=NAME` the value of an extended attribute, and `?upload=ID` the parts of a
        multipart upload. If the body cannot be completed, the connection is aborted, never closed cleanly.
      parameters:
        - {name: Range, in: header, schema: {type: string}, description: "bytes=FIRST-LAST, FIRST- or -N; several comma-separated ranges return multipart/byteranges"}
        - {name: If-Range, in: header, schema: {type: string}}
        - {$ref: "#/components/parameters/ifMatch"}
        - {$ref: "#/components/parameters/ifNoneMatch"}
        - {name: If-Modified-Since, in: header, schema: {type: string}}
        - {$ref: "#/components/parameters/ifUnmodifiedSince"}
        - {name: attributes, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: xattr, in: query, schema: {type: string}}
        - {$ref: "#/components/parameters/version"}
        - {$ref: "#/components/parameters/upload"}
        - {name: after, in: query, schema: {type: integer}, description: "with upload: only parts after this number"}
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
      description: >-
        Returns an object's size, type, ETag, Last-Modified and user metadata. A response to HEAD has no Problem, so read the kind of an
        error from Bucketdb-Error.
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
        The length and any declared digests (Content-Digest with sha-256 or sha-512, Content-MD5, x-amz-checksum-crc32, -crc32c, -crc64nvme,
        -sha1, -sha256, x-amz-content-sha256) are verified; on a mismatch nothing is stored. Other x-amz-checksum-* and x-amz-trailer are
        refused (501), and so is Content-Range (400): PATCH writes a range. `?upload=ID&part=N` stores a part of a multipart upload.
        `?xattr=NAME` (with `create` or `replace`) sets an extended attribute to the body. `trusted.bucketdb.tags` holds up to ten S3 object
        tags as NAME=VALUE&NAME=VALUE, escaped as in a URL query. A key that needs a new directory with the name of a symbolic link, or of a
        file that a mount has made, is refused (409).
      parameters:
        - {$ref: "#/components/parameters/allowPairs"}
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
        - {name: Bucketdb-Node, in: header, schema: {type: string}, description: a NewNode; only xattrs and etag are used}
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
        Without a query, the same as PUT. `?rename`, `?copy` and `?link` take a Target. `?copy&version=ID` with the same key as the target
        restores a version. `?uploads` starts a multipart upload, with the headers of PUT. `?upload=ID` completes it with a PartList, whose
        parts need their numbers and, where given, matching ETags. `?share=SECONDS` creates a link that lets anyone read the object, for up
        to a week. A directory (a key that ends in "/") cannot be renamed if the policy of either bucket has Deny statements for some
        objects (403).
      parameters:
        - {$ref: "#/components/parameters/allowPairs"}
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
        Exactly one of: the header Content-Range (`bytes FIRST-LAST/*`) writes the body at that range; `?append` writes it at the end;
        `?truncate=SIZE` sets the size; `?attributes` takes a SetAttr. The change applies to the file that the key refers to at that moment.
        A file that was replaced (409), renamed or removed (404) since the request arrived is left unchanged. In a versioned bucket, each
        change to the content, type or user metadata keeps the previous state as a version; mode, owner, times and extended
        attributes change in the current version.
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
      summary: Remove an object, an extended attribute (?xattr=), an upload (?upload=) or, permanently, a version (?version=)
      description: >-
        Returns 404 if the key does not exist. In a versioned bucket, the object becomes a noncurrent version. A key that ends in `/`
        removes an empty directory; one that has entries stays until its last entry is removed. With ?version, conditions apply to that
        version, and a delete marker counts as an object that does not exist.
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
      summary: List all buckets by name
      description: >-
        Returns the buckets that the caller may read, in one response. Their usage, webhook and lifecycle rules are in the response about a
        single bucket.
      responses:
        "200": {description: The buckets, content: {application/json: {schema: {$ref: "#/components/schemas/BucketList"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [buckets]
      operationId: createBucket
      summary: Create a bucket
      description: >-
        Any user may create a bucket, and owns it; only an administrator may name another owner. A name has 3 to 63 of `a-z`, `0-9`, `-` and
        `.`, and begins and ends with a letter or digit. Returns 409 if it is taken.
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
      description: >-
        Returns its settings, its usage, and the progress of a change of storage scheme. The usage is omitted while a partition has no
        leader.
      responses:
        "200": {description: The bucket, content: {application/json: {schema: {$ref: "#/components/schemas/Bucket"}}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [buckets]
      operationId: patchBucket
      summary: Change a bucket's storage scheme, compression, quota, versioning, encryption, webhook or lifecycle rules
      description: >-
        A request changes exactly one setting.
        A new storage scheme applies to new data immediately; existing data is rewritten in the background, and rewriting shows the
        progress. Setting the same scheme again rescans the bucket. Returns 400 if the cluster has too few nodes. A quota requires the owner
        role on all buckets (403), because it also limits the bucket's owner. So does a webhook, because the nodes send requests to any URL
        that it names.
      parameters: [{$ref: "#/components/parameters/session"}, {$ref: "#/components/parameters/seq"}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/BucketChange"}}}}
      responses:
        "200": {description: The bucket, content: {application/json: {schema: {$ref: "#/components/schemas/Bucket"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [buckets]
      operationId: deleteBucket
      summary: Remove an empty bucket
      description: >-
        Requires the owner role. Returns 409 while the bucket has entries. It must have no snapshots either, except undo snapshots, which
        are deleted with it.
      responses:
        "204": {description: Removed}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/objects:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: listObjects
      summary: A page of keys in byte order
      description: A page ends before its limit at about 4 MiB, including user metadata; a cursor means that there is more. Objects that the caller cannot read are listed without sha256, content_type and meta.
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: delimiter, in: query, schema: {type: string}, description: groups keys into common prefixes}
        - {name: after, in: query, schema: {type: string}, description: only keys after this one}
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/ObjectList"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/policy:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: getPolicy
      summary: The bucket's policy, for its owners
      description: >-
        Returns the JSON document as it was written, through REST or S3, or 404 if the bucket has none.
      responses:
        "200": {description: The policy as it was written, content: {application/json: {schema: {type: object}}}}
        default: {$ref: "#/components/responses/Problem"}
    put:
      tags: [buckets]
      operationId: putPolicy
      summary: Replace the bucket's policy
      description: >-
        The body is an S3 bucket policy of up to 20 KiB. A policy with any element that is not implemented is refused. Requires the owner
        role. Other nodes apply the change within 5 seconds.
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses:
        "204": {description: Set}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [buckets]
      operationId: deletePolicy
      summary: Remove the bucket's policy
      description: >-
        Requires the owner role, which no policy can deny this request. Succeeds also if the bucket has no policy.
      responses:
        "204": {description: It has none now}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/uploads:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: listUploads
      summary: A page of incomplete multipart uploads
      description: >-
        Lists the uploads that were started, through REST or S3, and neither completed nor aborted. Their parts use space until then. A
        cursor means that there is more.
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: after, in: query, schema: {type: string}, description: only keys after this one}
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
      summary: A page of object versions, by key, newest first
      description: >-
        Lists current and noncurrent versions and delete markers. Pass an `id` as `?version` to read, restore or delete that version. A
        cursor means that there is more.
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: delimiter, in: query, schema: {type: string}, description: groups keys into common prefixes}
        - {name: after, in: query, schema: {type: string}, description: only keys after this one}
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/VersionList"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/history:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: readHistory
      summary: A page of all that a copy of the bucket needs
      description: >-
        Lists directories, versions and delete markers with all their attributes and locks, by key, and newest first within a key. A page
        can be empty although it has a cursor. With `since`, it lists only the keys that differ from that snapshot, each with all its
        entries, or with one that is `gone`. A bucket's policy must not deny `s3:ListBucket` or, once the bucket has had versioning,
        `s3:ListBucketVersions`. An entry that it denies reading is `unreadable`, except for a current file of the live bucket if the
        caller may read all buckets.
      parameters:
        - {name: snapshot, in: query, schema: {type: string}, description: the snapshot to read instead of the bucket as it is}
        - {name: snapshot_id, in: query, schema: {type: string}, description: 410 unless that snapshot has this ID}
        - {name: since, in: query, schema: {type: string}, description: an earlier snapshot}
        - {name: since_id, in: query, schema: {type: string}, description: 410 unless that snapshot has this ID}
        - {name: prefix, in: query, schema: {type: string}}
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/HistoryPage"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [buckets]
      operationId: putVersion
      summary: Add a version or a delete marker of another bucket
      description: >-
        Requires the owner role. The body is one line of JSON, `{"entry": ENTRY, "replaces": VERSION}`, and then the bytes of a regular
        file of any size. The entry keeps its ID, its times and its lock, and gets no default retention. Unless it is `noncurrent`,
        `replaces` must be the `version` in the record of the key's current file, which must be older, or be absent if there is none. With
        `"sparse": true`, the body has only the ranges in `"data": [{"offset": 0, "length": 1}]`, and the file gets no SHA-256.
        With `"precedes": ID`, a noncurrent entry stores only the blocks in which it differs from that later version of its key.
        It fails with 409 if the key has a version with that ID.
      requestBody: {required: true, content: {"*/*": {schema: {type: string, format: binary}}}}
      responses:
        "201": {description: The entry as it is stored, content: {application/json: {schema: {$ref: "#/components/schemas/HistoryEntry"}}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [buckets]
      operationId: changeVersion
      summary: Change the tags or the lock of a version
      description: >-
        Requires the owner role. It never shortens a retention that is in force, in either mode.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/VersionChange"}}}}
      responses:
        "204": {description: Changed}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/delete:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    post:
      tags: [buckets]
      operationId: deleteListed
      summary: Delete up to 1,000 listed objects or noncurrent versions
      description: >-
        Deletes the items that can share their commits, each as its own DELETE would, except that no version becomes current. An item is
        deleted only if it still has its `inode`, so the request can be repeated. Send a DELETE for each item that is left: it may be
        refused, gone, replaced, or just unable to share a commit. Once an item is left, so are the later ones with its key.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/BulkDeletion"}}}}
      responses:
        "200": {description: What is left, content: {application/json: {schema: {$ref: "#/components/schemas/BulkResult"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: listSnapshots
      summary: Snapshots, oldest first; ?usage adds their bytes
      description: >-
        Also returns the schedule, and why its latest attempt failed, if it did. The bytes of a snapshot are those that neither a later
        snapshot nor the bucket still has.
      parameters:
        - {name: usage, in: query, allowEmptyValue: true, schema: {type: string}}
      responses:
        "200": {description: The list, content: {application/json: {schema: {$ref: "#/components/schemas/SnapshotList"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [buckets]
      operationId: createSnapshot
      summary: Take a snapshot
      description: >-
        Takes a crash-consistent snapshot of the whole bucket, and copies no data. A name has up to 128 of `A-Za-z0-9._-` and begins with a
        letter or digit; the default is the time. Requires the owner role. Its files are then readable under the keys `.snapshots/NAME/`.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NewSnapshot"}}}}
      responses:
        "201": {description: Created, content: {application/json: {schema: {$ref: "#/components/schemas/Snapshot"}}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [buckets]
      operationId: scheduleSnapshots
      summary: Set the schedule
      description: >-
        Replaces the schedule, which says how many hourly, daily and weekly snapshots the cluster keeps. `{"schedule": {}}` ends it and
        keeps its snapshots. Requires the owner role.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/SnapshotSettings"}}}}
      responses:
        "204": {description: Set}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/backup-snapshots:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    post:
      tags: [buckets]
      operationId: createBackupSnapshot
      summary: Take a snapshot for a backup
      description: >-
        Requires the read role on all buckets. The snapshot expires after 8 days, does not keep its bucket from being deleted, and gives way
        if another snapshot needs its slot or its share of the quota. A user's fifth one of a bucket replaces their oldest. The
        quota on snapshots does not refuse it, but while that is reached, it replaces the user's others and expires after 12 hours.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NewSnapshot"}}}}
      responses:
        "201": {description: Created, content: {application/json: {schema: {$ref: "#/components/schemas/Snapshot"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/backup-snapshots/{snapshot}:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}]
    delete:
      tags: [buckets]
      operationId: deleteBackupSnapshot
      summary: Delete a snapshot of one's own backup
      description: >-
        Requires the read role on all buckets, and refuses a snapshot that the same user has not taken for a backup.
      responses:
        "204": {description: "Deleted, or there was none"}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}]
    get:
      tags: [buckets]
      operationId: getSnapshot
      summary: One snapshot
      description: >-
        Returns its ID and creation time, and whether the schedule took it. A snapshot that is deleted and taken again under the same name
        has another ID.
      responses:
        "200": {description: Found, content: {application/json: {schema: {$ref: "#/components/schemas/Snapshot"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [buckets]
      operationId: deleteSnapshot
      summary: Delete a snapshot
      description: >-
        Requires the owner role. The cluster frees its space in the background.
      responses:
        "204": {description: Deleted}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}/diff:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}]
    get:
      tags: [buckets]
      operationId: diffSnapshots
      summary: Changes up to snapshot ?to, or now
      description: >-
        Returns a page of the keys that were added, removed or modified. A rename is a removal and an addition, but with `renames` that of a
        directory is one change. `ranges` adds where the content of each modified file may differ. A cursor means that there is more.
      parameters:
        - {name: renames, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: ranges, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: to, in: query, schema: {type: string}}
        - {name: prefix, in: query, schema: {type: string}}
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/SnapshotDiff"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}/restore:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}]
    post:
      tags: [buckets]
      operationId: restoreSnapshot
      summary: Roll back, deleting what the snapshot lacks unless keep_new
      description: >-
        Makes the bucket, the `path` in it, or the new bucket `as` equal to the snapshot. Requires the owner role. The status is sent before
        the outcome is known, so read the last line. A restore is not atomic: repeat the request to resume it.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/RestoreRequest"}}}}
      responses:
        "200": {description: "Lines of progress, with `undo` once that snapshot exists; a dry run adds `change` and finally `usage`; the last has `done` or `error`", content: {application/x-ndjson: {schema: {type: string}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}/inode:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}]
    get:
      tags: [buckets]
      operationId: getSnapshotInode
      summary: A file's record
      description: >-
        Returns the record of a key in the snapshot, or of the entry `name` in that directory. With `content`, a file of at most that many
        bytes follows its record.
      x-mount-only: true
      parameters:
        - {$ref: "#/components/parameters/snapshotID"}
        - {$ref: "#/components/parameters/snapshotKey"}
        - {name: name, in: query, schema: {type: string}}
        - {name: content, in: query, schema: {type: integer}}
      responses:
        "200": {description: "The record, then any content", content: {application/json: {schema: {$ref: "#/components/schemas/Inode"}}, application/octet-stream: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}/entries:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}]
    get:
      tags: [buckets]
      operationId: readSnapshotDir
      summary: A directory's entries
      description: >-
        Returns a page of the entries that the directory had when the snapshot was taken.
      x-mount-only: true
      parameters:
        - {$ref: "#/components/parameters/snapshotID"}
        - {$ref: "#/components/parameters/snapshotKey"}
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/DirPage"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}/content:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}]
    get:
      tags: [buckets]
      operationId: readSnapshotContent
      summary: A file's bytes
      description: >-
        Reads the content that the key had when the snapshot was taken, whole or by Range.
      x-mount-only: true
      parameters:
        - {$ref: "#/components/parameters/snapshotID"}
        - {$ref: "#/components/parameters/snapshotKey"}
      responses:
        "200": {description: The whole file, content: {"*/*": {schema: {type: string, format: binary}}}}
        "206": {description: The range, content: {"*/*": {schema: {type: string, format: binary}}}}
        "304": {$ref: "#/components/responses/NotModified"}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}/seek:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}]
    get:
      tags: [buckets]
      operationId: seekInSnapshot
      summary: A file's next data or hole
      description: >-
        Works like the seek of an inode, on a key in the snapshot.
      x-mount-only: true
      parameters:
        - {$ref: "#/components/parameters/snapshotID"}
        - {$ref: "#/components/parameters/snapshotKey"}
        - {name: offset, in: query, schema: {type: integer}}
        - {name: hole, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: block, in: query, schema: {type: integer}}
      responses:
        "200": {description: Found, content: {application/json: {schema: {type: object, required: [offset], additionalProperties: false, properties: {offset: {type: integer}}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}/versions/{version}/inode:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}, {$ref: "#/components/parameters/versionID"}]
    get:
      tags: [buckets]
      operationId: getSnapshotVersion
      summary: A version's record
      description: >-
        Returns the record of a version of a key in the snapshot. With `content`, a file of at most that many bytes follows its record.
      parameters:
        - {$ref: "#/components/parameters/snapshotID"}
        - {$ref: "#/components/parameters/snapshotKey"}
        - {name: content, in: query, schema: {type: integer}}
      responses:
        "200": {description: "The record, then any content", content: {application/json: {schema: {$ref: "#/components/schemas/Inode"}}, application/octet-stream: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}/versions/{version}/content:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}, {$ref: "#/components/parameters/versionID"}]
    get:
      tags: [buckets]
      operationId: readSnapshotVersion
      summary: A version's bytes
      description: >-
        Reads a version that the key had when the snapshot was taken, whole or by Range. It may have been deleted since.
      parameters:
        - {$ref: "#/components/parameters/snapshotID"}
        - {$ref: "#/components/parameters/snapshotKey"}
      responses:
        "200": {description: The whole file, content: {"*/*": {schema: {type: string, format: binary}}}}
        "206": {description: The range, content: {"*/*": {schema: {type: string, format: binary}}}}
        "304": {$ref: "#/components/responses/NotModified"}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/snapshots/{snapshot}/versions/{version}/seek:
    parameters: [{$ref: "#/components/parameters/bucket"}, {$ref: "#/components/parameters/snapshot"}, {$ref: "#/components/parameters/versionID"}]
    get:
      tags: [buckets]
      operationId: seekInSnapshotVersion
      summary: A version's next data or hole
      description: >-
        Works like the seek of an inode, on a version of a key in the snapshot.
      parameters:
        - {$ref: "#/components/parameters/snapshotID"}
        - {$ref: "#/components/parameters/snapshotKey"}
        - {name: offset, in: query, schema: {type: integer}}
        - {name: hole, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: block, in: query, schema: {type: integer}}
      responses:
        "200": {description: Found, content: {application/json: {schema: {type: object, required: [offset], additionalProperties: false, properties: {offset: {type: integer}}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/zip:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [buckets]
      operationId: getZip
      summary: A folder of up to 100,000 objects, all readable
      description: >-
        Streams the objects below `prefix`, which is empty or ends in `/`, as an uncompressed zip archive. The request fails if the caller
        may not read one of them. If an object vanishes during the download, the node cuts the connection, so that no file is left out
        silently.
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
      responses:
        "200": {description: A zip archive, content: {application/zip: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}

  /cluster/remotes:
    get:
      tags: [mirrors]
      operationId: listRemotes
      summary: The clusters that buckets can be mirrored to
      description: >-
        Requires an administrator. No response has a remote's credentials.
      responses:
        "200": {description: The remotes, content: {application/json: {schema: {$ref: "#/components/schemas/RemoteList"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/remotes/{remote}:
    parameters: [{name: remote, in: path, required: true, schema: {type: string}}]
    put:
      tags: [mirrors]
      operationId: setRemote
      summary: Add or replace a remote
      description: >-
        Requires an administrator. Refused (400) unless the remote answers and accepts the credentials.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NewRemote"}}}}
      responses: {"204": {description: Stored}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [mirrors]
      operationId: removeRemote
      summary: Remove a remote
      description: >-
        Requires an administrator. Refused (409) while a mirror uses the remote.
      responses: {"204": {description: Removed}, default: {$ref: "#/components/responses/Problem"}}
  /cluster/configuration:
    get:
      tags: [mirrors]
      operationId: getConfiguration
      summary: The cluster's configuration, without secrets
      description: >-
        Requires an administrator. It has the fields that `bucketdb cluster export` prints.
      responses:
        "200": {description: The configuration, content: {application/json: {schema: {type: object, required: [format], properties: {format: {type: integer}}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/configuration/sealed:
    post:
      tags: [mirrors]
      operationId: sealConfiguration
      summary: The cluster's configuration, sealed with its secrets
      description: >-
        Returns that JSON, compressed with gzip and encrypted with age. Requires the read role on all buckets, and responds with 404 if the
        cluster has no configuration key. Naming another key requires an administrator with permanent credentials.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/SealRequest"}}}}
      responses:
        "200": {description: The sealed configuration, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/configuration/check:
    post:
      tags: [mirrors]
      operationId: checkConfiguration
      summary: Validate changes of the configuration, and make none
      description: >-
        Requires an administrator. It responds with 400, and a line for each change that the cluster would refuse. It contacts the providers.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ConfigurationCheck"}}}}
      responses:
        "204": {description: The cluster would take them}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/configuration/removals:
    post:
      tags: [mirrors]
      operationId: rememberRemovals
      summary: Remember access keys that another cluster has removed
      description: >-
        Requires an administrator. The cluster then refuses to add these keys. It removes none.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Removals"}}}}
      responses:
        "204": {description: Stored}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/site/other:
    get:
      tags: [mirrors]
      operationId: getOtherSite
      summary: Ask the target of the mirror of all buckets for its state
      description: >-
        Requires an administrator.
      responses:
        "200": {description: Its state, content: {application/json: {schema: {$ref: "#/components/schemas/OtherSite"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/site:
    get:
      tags: [mirrors]
      operationId: getSite
      summary: The cluster's part in mirrors of all buckets
      description: >-
        Requires the read role on all buckets.
      responses:
        "200": {description: The site, content: {application/json: {schema: {$ref: "#/components/schemas/Site"}}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [mirrors]
      operationId: changeSite
      summary: Set the configuration key, mirror all buckets, or accept a site
      description: >-
        Requires an administrator. A step changes no bucket, so a switch of sites also promotes or demotes each.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/SiteChange"}}}}
      responses:
        "204": {description: Stored}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/site/configurations/{configuration}:
    parameters: [{name: configuration, in: path, required: true, schema: {type: integer}}]
    get:
      tags: [mirrors]
      operationId: getReceivedConfiguration
      summary: A sealed configuration that another site has sent
      description: >-
        Requires an administrator.
      responses:
        "200": {description: The sealed configuration, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/site/messages:
    post:
      tags: [mirrors]
      operationId: sendSiteMessage
      summary: A message from the accepted site
      description: >-
        Only another cluster sends these, as the user that this one has accepted.
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses:
        "200": {description: The answer, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/mirrors:
    get:
      tags: [mirrors]
      operationId: listMirrors
      summary: The mirrors from and to this cluster
      description: >-
        Returns them by bucket name. Requires the read role on all buckets.
      responses:
        "200": {description: The mirrors, content: {application/json: {schema: {$ref: "#/components/schemas/MirrorList"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/mirror:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [mirrors]
      operationId: getMirror
      summary: State, lag and last error of a bucket's mirror
      description: >-
        Responds with 404 if the bucket has none.
      responses:
        "200": {description: The mirror, content: {application/json: {schema: {$ref: "#/components/schemas/Mirror"}}}}
        default: {$ref: "#/components/responses/Problem"}
    put:
      tags: [mirrors]
      operationId: setMirror
      summary: Mirror a bucket to a remote, or change the settings
      description: >-
        Requires an administrator. The target must exist, and be empty or a demoted source of this bucket. A request that the target refuses
        changes nothing.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/MirrorSettings"}}}}
      responses:
        "200": {description: The mirror, content: {application/json: {schema: {$ref: "#/components/schemas/Mirror"}}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [mirrors]
      operationId: limitMirror
      summary: Bound what a source may impose on its target
      description: >-
        Requires an administrator. A point with a longer retention does not arrive.
      requestBody: {required: true, content: {application/json: {schema: {type: object, additionalProperties: false, properties: {max_retention_days: {type: integer, description: 0 is the default}}}}}}
      responses:
        "200": {description: The mirror, content: {application/json: {schema: {$ref: "#/components/schemas/Mirror"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [mirrors]
      operationId: removeMirror
      summary: End a bucket's part in a mirror
      description: >-
        Requires the owner role. Deletes the mirror's snapshots. A target is promoted first, and has a mirror until it is writable.
      responses: {"204": {description: Recorded}, default: {$ref: "#/components/responses/Problem"}}
  /buckets/{bucket}/mirror/promote:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    post:
      tags: [mirrors]
      operationId: promoteMirror
      summary: Make a target writable, at its last complete point
      description: >-
        Requires the owner role. The bucket is writable when its state is `promoted`. At a source, the request cancels a demotion.
      responses:
        "202": {description: Recorded, content: {application/json: {schema: {$ref: "#/components/schemas/Mirror"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/mirror/demote:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    post:
      tags: [mirrors]
      operationId: demoteMirror
      summary: Make a source read-only, and send the rest
      description: >-
        Requires the owner role. That is complete when the state is `receiving`. If the target was promoted, the bucket returns to the last
        common point, and `saved` names the snapshot with its unsent changes.
      responses:
        "202": {description: Recorded, content: {application/json: {schema: {$ref: "#/components/schemas/Mirror"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/mirror/demotion:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    get:
      tags: [mirrors]
      operationId: previewMirrorDemotion
      summary: What a demotion would do
      description: >-
        Requires the owner role. A source asks its target, and nothing is changed.
      responses:
        "200": {description: The preview, content: {application/json: {schema: {$ref: "#/components/schemas/MirrorDemotion"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/mirror/verify:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    post:
      tags: [mirrors]
      operationId: verifyMirror
      summary: Compare a source with its target by checksum
      description: >-
        Requires the owner role. The status is sent before the outcome is known, so read the last line.
        To continue after an interruption, pass the last `next` that a line had as `from`.
      parameters:
        - {name: from, in: query, schema: {type: string}, description: only this key and those after it}
      responses:
        "200": {description: "Lines of progress, and one with `difference` for each; the last has `done` or `error`", content: {application/x-ndjson: {schema: {type: string}}}}
        default: {$ref: "#/components/responses/Problem"}
  /buckets/{bucket}/mirror/messages:
    parameters: [{$ref: "#/components/parameters/bucket"}]
    post:
      tags: [mirrors]
      operationId: sendMirrorMessage
      summary: A message from a mirror's source
      description: >-
        Only another cluster sends these. Requires the mirror role, the owner role, or the accepted site that the bucket has come from.
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses:
        "200": {description: The answer, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}

  /fs/resolve:
    get:
      tags: [files]
      operationId: resolve
      summary: The inode at the end of a path
      description: >-
        Translates a bucket and a path into the inode ID that the other routes under /fs take.
      parameters:
        - {name: bucket, in: query, required: true, schema: {type: string}}
        - {name: path, in: query, schema: {type: string}, description: "\"\" is the bucket's root; symlinks are not followed"}
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: getAttr
      summary: An inode's record, optionally with the content of a small file
      description: >-
        Returns 410 if the inode was deleted. `version` increases when the content changes, and `change` on any change.
      parameters:
        - {name: room, in: query, allowEmptyValue: true, schema: {type: string}, description: "the caller is about to write the file: refuse if it cannot, and report the remaining space if that is low"}
        - {name: content, in: query, schema: {type: integer, minimum: 1}, description: "include the content if it has at most this many bytes (and at most 1 MiB); the header Bucketdb-Record then gives the length of the record, and the rest of the body is the content"}
        - {name: known, in: query, schema: {type: integer}, description: omit the content if it has this version}
        - {name: Takes-Committed, in: header, schema: {type: boolean}, description: "without `content`: do not wait for the changes that a mount has queued"}
      responses:
        "200":
          description: The record
          headers: {Bucketdb-Record: {schema: {type: integer}, description: "if the content is included: the length of the record that precedes it"}}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Inode"}}
            application/octet-stream: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [files]
      operationId: setAttr
      summary: Change attributes, including the size
      description: >-
        Applies all the given fields in one step, and leaves the others unchanged. A smaller size truncates the file, and a larger one adds
        a hole.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/SetAttr"}}}}
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/content:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: readContent
      summary: Read bytes of a file; Range and conditions as for objects
      description: >-
        The response has one version of the file from its first byte to its last. Holes read as zeros. Pass `version` to read several ranges
        of the same version.
      parameters:
        - {name: Range, in: header, schema: {type: string}}
        - {name: version, in: query, schema: {type: integer}, description: 412 unless the content has this version}
      responses:
        "200": {description: The whole file, content: {"*/*": {schema: {type: string, format: binary}}}}
        "206": {description: The range, content: {"*/*": {schema: {type: string, format: binary}}}}
        "304": {$ref: "#/components/responses/NotModified"}
        default: {$ref: "#/components/responses/Problem"}
    put:
      tags: [files]
      operationId: writeContent
      summary: Write the body at an offset, or at the end
      description: >-
        The write is atomic, and durable when the response arrives. It takes up to 256 chunks, which is 1 GiB at the default chunk size. The
        response has the offset at which an append was written.
      parameters:
        - {name: offset, in: query, schema: {type: integer}}
        - {name: append, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: truncate, in: query, allowEmptyValue: true, schema: {type: string}, description: the file ends where the write ends}
        - {name: Bucketdb-Attr, in: header, schema: {type: string}, description: a SetAttr without size that is applied in the same step}
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses: {"200": {$ref: "#/components/responses/Written"}, default: {$ref: "#/components/responses/Problem"}}
    patch:
      tags: [files]
      operationId: changeRanges
      summary: Write several ranges, or punch several holes, as one change
      description: The body holds the ranges back to back, up to 4 MiB. After 409, 412 or 413, send them separately. Concurrent requests to a draft must not interleave their ranges.
      parameters:
        - {name: ranges, in: query, required: true, schema: {type: string}, description: "up to 128, ascending, as in 0-4095,8192-12287"}
        - {name: holes, in: query, allowEmptyValue: true, schema: {type: string}, description: there is no body}
        - {name: Bucketdb-Attr, in: header, schema: {type: string}, description: as for PUT}
      requestBody: {content: {"*/*": {schema: {type: string, format: binary}}}}
      responses: {"200": {$ref: "#/components/responses/Written"}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: punch
      summary: Punch a hole; the size stays, or grows to the end of the hole
      description: >-
        The range then reads as zeros, and no longer counts as allocated.
      parameters:
        - {name: offset, in: query, required: true, schema: {type: integer}}
        - {name: length, in: query, required: true, schema: {type: integer}}
        - {name: grow, in: query, allowEmptyValue: true, schema: {type: string}, description: extend the file to at least offset+length; length may be 0}
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/copy:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: copyRange
      summary: Share bytes of another file with this one; no data moves
      description: >-
        Like copy_file_range(2), it may copy fewer bytes than requested: the response has the length. Data that has to be re-encrypted is
        copied.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/CopyRange"}}}}
      responses: {"200": {$ref: "#/components/responses/Written"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/draft:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: draft
      x-mount-only: true
      summary: Create a draft of this file, to collect changes that become visible together
      description: A draft is an empty unnamed file, written and read by inode number. It counts towards the quota, and is deleted with its file or after a day without writes.
      responses: {"201": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/publish:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: publish
      x-mount-only: true
      summary: Apply a draft to this file, and delete the draft
      description: The file is first truncated to `attr.size`, if given, and is unchanged where the draft has a hole. This is atomic if the whole file is replaced or up to a few hundred extents change; otherwise it takes several steps, which continue even if the client disconnects. `Bucketdb-Steps` lists their versions.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Publish"}}}}
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/dirs/{inode}/room:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: reserve
      x-mount-only: true
      summary: Reserve space in this directory's bucket for future writes
      description: >-
        Sets the client's reservation, for 10 seconds; 0 releases it. Under a quota it is a grant, which belongs to the user and to the secret in
        Quota-Grant or else the session. The client's writes spend it through any node, and no quota refuses them until it is used up.
        Disk space is reserved only at this node, and by a user with only some buckets only up to half of what is free.
      parameters:
        - {$ref: "#/components/parameters/quotaGrant"}
        - {name: Quota-Accepted, in: header, schema: {type: boolean}, description: "the client has already accepted `least` bytes from its programs, which may then exceed a quota that is less than ten minutes old"}
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ReserveRequest"}}}}
      responses:
        "200": {description: The current reservation, content: {application/json: {schema: {$ref: "#/components/schemas/Reservation"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/dirs/{inode}/snap:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: snap
      x-mount-only: true
      summary: Announce that a file is about to be changed in place
      description: A versioned bucket keeps the current content as a version, and a webhook is notified of the change under this name.
      parameters:
        - {name: locked, in: query, allowEmptyValue: true, schema: {type: string}, description: "only if the file has a retention or a legal hold: keep it as a version with that lock, and make the file a new version without one"}
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Snap"}}}}
      responses: {"204": {description: "The version is kept, or none is needed"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/seek:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: seek
      summary: The next offset that has data; 416 if there is none
      description: >-
        This is lseek(2) with SEEK_DATA or SEEK_HOLE. An offset outside the file also gets 416.
      parameters:
        - {name: offset, in: query, schema: {type: integer}}
        - {name: hole, in: query, allowEmptyValue: true, schema: {type: string}, description: find the next hole instead; the end of the file counts as one}
        - {name: block, in: query, schema: {type: integer, minimum: 1, default: 1}, description: "search in blocks of this many bytes: a block with any data is data; in the first 16 KiB a block of zeros may be a hole"}
      responses:
        "200":
          description: Found
          content: {application/json: {schema: {type: object, required: [offset], additionalProperties: false, properties: {offset: {type: integer}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/inodes/{inode}/fingerprints:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: fingerprints
      x-mount-only: true
      summary: The fingerprints of a file's blocks, for a cache
      description: >-
        Blocks of 1 MiB that have the same fingerprint have the same content, in any version. The response covers the aligned 64 MiB
        that have the offset, and may leave out the last blocks.
      parameters:
        - {name: offset, in: query, schema: {type: integer, minimum: 0}}
        - {name: version, in: query, schema: {type: integer}, description: fail with 412 unless the content has this version}
      responses:
        "200":
          description: 16 bytes for each block
          content: {application/json: {schema: {type: object, additionalProperties: false, properties: {blocks: {type: string, format: byte}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/inodes/{inode}/names:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: latestNames
      x-mount-only: true
      summary: The latest names of a file, for a file handle
      description: >-
        Up to 16 names, the newest first, in the directories that the caller may read. They may be outdated or incomplete, so look each one up.
      responses:
        "200":
          description: The names
          content:
            application/json:
              schema:
                type: object
                required: [names]
                additionalProperties: false
                properties:
                  names:
                    type: array
                    items:
                      type: object
                      required: [dir, name]
                      additionalProperties: false
                      properties: {dir: {$ref: "#/components/schemas/ID"}, name: {$ref: "#/components/schemas/Name"}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/inodes/{inode}/xattr:
    parameters: [{$ref: "#/components/parameters/inode"}, {$ref: "#/components/parameters/name"}]
    put:
      tags: [files]
      operationId: setXattr
      summary: Set an extended attribute to the body
      description: >-
        A value has up to 64 KiB, and all attributes and user metadata of a file 128 KiB. The inode's record returns them.
      parameters:
        - {name: create, in: query, allowEmptyValue: true, schema: {type: string}, description: fail if it exists}
        - {name: replace, in: query, allowEmptyValue: true, schema: {type: string}, description: fail if it does not exist}
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses: {"204": {description: Set}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: removeXattr
      summary: Remove an extended attribute
      description: >-
        Returns 404 if the inode has no attribute of that name.
      responses: {"204": {description: Removed}, default: {$ref: "#/components/responses/Problem"}}
  /fs/dirs/{inode}/entries:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: readDir
      summary: A page of a directory's entries; ?plus adds their records
      description: |
        The records omit extended attributes and user metadata; /fs/inodes/{inode} has them. A page ends before its limit at about 4 MiB; a
        cursor means that there is more. Any name can also be used as the cursor: the page then starts after it.
        If Accept starts with application/cbor, the page is CBOR, with integers for inode numbers, types and times, and byte strings for text and digests.
      parameters:
        - {$ref: "#/components/parameters/cursor"}
        - {$ref: "#/components/parameters/limit"}
        - {name: plus, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: all, in: query, allowEmptyValue: true, schema: {type: string}, description: "like plus, but lists every entry under its own name instead of an alias, and includes dangling names without a record"}
      responses:
        "200": {description: The page, content: {application/json: {schema: {$ref: "#/components/schemas/DirPage"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/dirs/{inode}/versions:
    parameters: [{$ref: "#/components/parameters/inode"}]
    get:
      tags: [files]
      operationId: earlierVersions
      x-mount-only: true
      summary: The files in a directory that have noncurrent versions, including deleted files; with ?name, the versions of one file
      description: |
        Each file is listed with the inode number of its newest noncurrent version. The versions of one file are listed by id, newest first,
        with their records but without extended attributes and user metadata; /fs/inodes/{inode} has those and the content. Delete markers
        are omitted. Returns 404 if the bucket was never versioned.
      parameters:
        - {name: name, in: query, schema: {type: string}, description: "a name in the directory, which need not exist now"}
        - {name: version, in: query, schema: {type: string}, description: "with name: only the version with this id"}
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
      summary: Look up a name
      description: >-
        Returns the record of the entry, 404 if there is none, or 410 if the directory was deleted. If a file and a directory have the same
        name, it returns the directory.
      responses: {"200": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
    post:
      tags: [files]
      operationId: create
      summary: Create a file, directory, symlink, fifo, socket or device
      description: >-
        Returns 409 if the name is taken, except that creating a regular file without `exclusive` returns the regular file that is there.
      parameters: [{name: parent, in: query, allowEmptyValue: true, schema: {type: string}, description: also return the directory's updated record}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NewNode"}}}}
      responses:
        "200": {description: The file already existed, content: {application/json: {schema: {$ref: "#/components/schemas/Created"}}}}
        "201": {description: Created, content: {application/json: {schema: {$ref: "#/components/schemas/Created"}}}}
        default: {$ref: "#/components/responses/Problem"}
    put:
      tags: [files]
      operationId: createWith
      summary: Create a file with its content and attributes in one step
      description: >-
        Other clients see the whole file or none of it. The default mode is 0644. Returns 409 if the name is taken.
      parameters:
        - {name: Bucketdb-Node, in: header, schema: {type: string}, description: a NewNode}
        - {name: Bucketdb-Attr, in: header, schema: {type: string}, description: a SetAttr without size}
      requestBody: {$ref: "#/components/requestBodies/Bytes"}
      responses: {"201": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: unlink
      summary: Remove a name; with ?dir an empty directory
      description: >-
        A file stays while it has another name, or a mount has it open. In a versioned bucket, it becomes a noncurrent version.
      parameters:
        - {name: dir, in: query, allowEmptyValue: true, schema: {type: string}}
        - {name: parent, in: query, allowEmptyValue: true, schema: {type: string}, description: also return the directory's updated record}
      responses:
        "200": {description: "Removed, with ?parent", content: {application/json: {schema: {$ref: "#/components/schemas/Removed"}}}}
        "204": {description: Removed}
        default: {$ref: "#/components/responses/Problem"}
  /fs/dirs/{inode}/tmpfile:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: tmpfile
      x-mount-only: true
      summary: Create an unnamed regular file, which exists while the session has it open
      description: A link gives it a name, unless it was created with exclusive.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/TmpfileRequest"}}}}
      responses: {"201": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/dirs/{inode}/link:
    parameters: [{$ref: "#/components/parameters/inode"}, {$ref: "#/components/parameters/name"}]
    post:
      tags: [files]
      operationId: link
      summary: Create a hard link
      description: >-
        Gives the inode in the body a further name in this directory. Returns 409 if the name is taken.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LinkRequest"}}}}
      responses: {"201": {$ref: "#/components/responses/Inode"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/dirs/{inode}/rename:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: rename
      summary: Rename an entry atomically, replacing the target
      description: >-
        This is renameat2(2): a file may replace a file, and a directory an empty directory. `no_replace` refuses an existing target, and
        `exchange` swaps the two entries.
      parameters:
        - {name: Prefer, in: header, description: Respond with the inodes that have changed, schema: {type: string, enum: [return=representation]}}
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/RenameRequest"}}}}
      responses:
        "200": {description: "Moved, with `Prefer`", content: {application/json: {schema: {$ref: "#/components/schemas/Renamed"}}}}
        "204": {description: Moved}
        default: {$ref: "#/components/responses/Problem"}
  /fs/dirs/{inode}/whiteout:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: whiteout
      summary: Rename an entry, and leave a whiteout at its old name
      description: >-
        This is renameat2(2) with `RENAME_WHITEOUT`. The whiteout is a character device 0:0 with mode 0, and appears atomically with the
        rename. Returns 400 with `exchange`.
      parameters:
        - {name: Prefer, in: header, description: Respond with the inodes that have changed, schema: {type: string, enum: [return=representation]}}
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/WhiteoutRequest"}}}}
      responses:
        "200": {description: "Moved, with `Prefer`", content: {application/json: {schema: {$ref: "#/components/schemas/Renamed"}}}}
        "204": {description: Moved}
        default: {$ref: "#/components/responses/Problem"}
  /fs/inodes/{inode}/locks:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: lock
      x-mount-only: true
      summary: Take an advisory lock for the token's session, without waiting
      description: |
        The lock replaces the owner's existing locks in the range. The session must be registered (/fs/sessions/{session}). A request
        repeated with the same token gets the same response. A lock of the class `database` covers the whole file. While a session has one,
        other sessions' `posix` and `database` requests are refused (NoLocks), also those that would wait. An exclusive one is itself refused
        while another session has a `posix` lock. Until the upgrade is finished, the class is refused (Invalid).
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LockRequest"}}}}
      responses: {"200": {$ref: "#/components/responses/LockAnswer"}, default: {$ref: "#/components/responses/Problem"}}
    get:
      tags: [files]
      operationId: testLock
      x-mount-only: true
      summary: Whether a lock would be granted
      description: >-
        Takes no lock. If another owner's lock conflicts, the response names it.
      parameters:
        - {$ref: "#/components/parameters/lockClass"}
        - {$ref: "#/components/parameters/lockOwner"}
        - {$ref: "#/components/parameters/lockFirst"}
        - {$ref: "#/components/parameters/lockLast"}
        - {name: session, in: query, schema: {type: string}, description: the session of the lock owner}
        - {name: exclusive, in: query, allowEmptyValue: true, schema: {type: string, enum: ["", "true", "1", "false", "0"]}, description: "true if present, false if absent"}
      responses: {"200": {$ref: "#/components/responses/LockAnswer"}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: unlock
      x-mount-only: true
      summary: Release an owner's locks in a range, in the token's session
      description: >-
        Requests that wait for the range are then granted in the order of their arrival.
      parameters:
        - {$ref: "#/components/parameters/lockClass"}
        - {$ref: "#/components/parameters/lockOwner"}
        - {$ref: "#/components/parameters/lockFirst"}
        - {$ref: "#/components/parameters/lockLast"}
      responses: {"204": {description: Released}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/locks/wait:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: waitForLock
      x-mount-only: true
      summary: Take an advisory lock, waiting for conflicting locks
      description: |
        After wait_ms the response says that the lock is not granted: cancel, or repeat the request with the same token, which keeps its
        place in the queue for two seconds. If posix locks deadlock, one of the waiters in the cycle is refused (Deadlock).
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LockRequest"}}}}
      responses: {"200": {$ref: "#/components/responses/LockAnswer"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/inodes/{inode}/locks/cancel:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: cancelLock
      x-mount-only: true
      summary: Cancel the lock request with this token; granted means that it was already granted, otherwise it never will be
      description: >-
        A client sends this when its wait was interrupted or its request got no response, and unlocks if the lock was granted.
      responses: {"200": {$ref: "#/components/responses/LockAnswer"}, default: {$ref: "#/components/responses/Problem"}}
  /fs/sessions/{session}:
    parameters: [{name: session, in: path, required: true, schema: {type: string}, description: the session of a client's tokens}]
    post:
      tags: [files]
      operationId: openLease
      x-mount-only: true
      summary: Register a session, so that it can take locks
      description: |
        The session must be renewed (PUT) within the lease in the response, counted from before the request. Otherwise it lapses. A lapsed
        session ends when another one asks for a conflicting lock, after a day, or if too many have lapsed; during an unfinished upgrade, at
        once. Mutations with its tokens are then refused (SessionEnded), and its locks are released.
      responses: {"200": {$ref: "#/components/responses/Lease"}, default: {$ref: "#/components/responses/Problem"}}
    put:
      tags: [files]
      operationId: renewLease
      x-mount-only: true
      summary: Renew a session's lease
      description: >-
        The lease counts from before the request was sent. A session that has lapsed can be renewed, but not one that has ended
        (SessionEnded).
      responses: {"200": {$ref: "#/components/responses/Lease"}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [files]
      operationId: closeLease
      x-mount-only: true
      summary: End a session permanently; its locks are released soon after
      description: >-
        Every partition first refuses the session's further changes, so that none lands after a lock has passed to another client.
      responses: {"204": {description: Ended}, default: {$ref: "#/components/responses/Problem"}}
  /fs/sessions/{session}/fence:
    parameters: [{name: session, in: path, required: true, schema: {type: string}}]
    post:
      tags: [files]
      operationId: fenceSession
      x-mount-only: true
      summary: Refuse a session's earlier tokens
      description: >-
        A process that continues the session of one that has crashed calls this before its first change. Afterwards no request with a
        sequence number up to `through` takes effect. The session keeps its locks. The client must not use that number, or the next 2^20.
      parameters: [{name: through, in: query, required: true, schema: {type: integer, format: int64, minimum: 1}}]
      responses: {"204": {description: Fenced}, default: {$ref: "#/components/responses/Problem"}}
  /fs/sessions/{session}/recalls:
    parameters: [{name: session, in: path, required: true, schema: {type: string}}]
    get:
      tags: [files]
      operationId: lockRecalls
      x-mount-only: true
      summary: Wait for recalls of cached locks
      description: >-
        Returns the markers of the cached locks that another owner wants, or none after `wait_ms`.
      parameters: [{name: wait_ms, in: query, schema: {type: integer, minimum: 0, maximum: 1000}}]
      responses:
        "200": {description: Recalled markers, content: {application/json: {schema: {$ref: "#/components/schemas/LockRecalls"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/hold:
    post:
      tags: [files]
      operationId: hold
      x-mount-only: true
      summary: Keep unlinked files alive while a session has them open; without inodes, renew the session
      description: >-
        The references live in the memory of this node. Renew them within 30 seconds, and send them again after moving to another node. One
        that is not renewed is stored in the cluster, and lasts until it is released, its session is evicted, or a day has passed. During an
        unfinished upgrade it ends instead.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/HoldRequest"}}}}
      responses: {"204": {description: Held}, default: {$ref: "#/components/responses/Problem"}}
  /fs/release:
    post:
      tags: [files]
      operationId: release
      x-mount-only: true
      summary: Release open-file references
      description: >-
        An unlinked file is reclaimed once no session has a reference to it.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/HoldRequest"}}}}
      responses: {"204": {description: Released}, default: {$ref: "#/components/responses/Problem"}}
  /fs/dirs/{inode}/keep:
    parameters: [{$ref: "#/components/parameters/inode"}]
    post:
      tags: [files]
      operationId: keepDir
      x-mount-only: true
      summary: Keep a directory when its last object is deleted
      description: An implicit directory becomes explicit, and so has a key of its own. A mount asks this for its root. Requires the write role.
      responses: {"204": {description: It is explicit}, default: {$ref: "#/components/responses/Problem"}}
  /fs/accessed:
    post:
      tags: [files]
      operationId: accessed
      x-mount-only: true
      summary: Report access times
      description: Only the atime changes, and only if it still has the value that the client saw.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/AccessedRequest"}}}}
      responses: {"204": {description: Recorded}, default: {$ref: "#/components/responses/Problem"}}
  /fs/reads:
    get:
      tags: [files]
      operationId: upgradeReads
      x-mount-only: true
      summary: Upgrade the connection to compact requests
      description: Offered by Bucketdb-Upgrade on the responses below /fs/. Each message is then served as the request that it stands for, with its own credentials. Refused behind a proxy.
      parameters:
        - {name: Upgrade, in: header, required: true, schema: {type: string, enum: [bucketdb-frames/1]}}
      responses:
        "101": {description: The connection speaks the encoding of server/internal/frames}
        default: {$ref: "#/components/responses/Problem"}
  /fs/contents:
    get:
      tags: [files]
      operationId: smallFiles
      x-mount-only: true
      summary: Read several small files
      description: The body is a JSON list of inode, version and size, whose length is in Bucketdb-Record, followed by the contents. Files that are too large or unreadable are omitted.
      parameters:
        - {name: inodes, in: query, required: true, schema: {type: string}, description: "up to 64 inode IDs, separated by commas"}
        - {name: most, in: query, schema: {type: integer, minimum: 1, maximum: 1048576}, description: the largest file to include}
      responses:
        "200": {description: The list and the contents, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /fs/usage:
    get:
      tags: [files]
      operationId: usage
      summary: The capacity of the cluster
      description: In bytes of file data, excluding the overhead of copies and shards. An unreachable node counts with its last reported values. A user without the read role on all buckets sees the free space rounded down, and as used only what counts in its quota.
      parameters:
        - {name: inode, in: query, schema: {$ref: "#/components/schemas/ID"}, description: "report the capacity of this inode's bucket, freshly computed from its storage scheme and limited by its quota"}
      responses:
        "200": {description: The capacity, content: {application/json: {schema: {$ref: "#/components/schemas/Usage"}}}}
        default: {$ref: "#/components/responses/Problem"}

  /events:
    get:
      tags: [cluster]
      operationId: events
      summary: The change stream, one Event per line
      description: |
        The first line is a heartbeat; every later change is reported. A line is sent at least every 500 ms. An event of kind `gap` means
        that its partition's events before its index were lost. A heartbeat with `"behind": true` means that changes may be reported late
        until a heartbeat without it arrives: the node has lost contact with a partition's leader, and may be cut off. A user with
        only some buckets gets their events, and cannot use `since`.

        With `Events-Of`, the stream omits changes that are certainly in other buckets. It covers an inode whose record names that `bucket`
        until a gap, or until an event of kind `left` names the inode. A response that does not repeat the header is
        the whole stream.
      parameters:
        - {name: Events-Of, in: header, schema: {type: string}, description: "the inode ID of a bucket's root; not with since"}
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
        Queries every node, waiting up to one second. `old` means that the control group did not respond, and the cluster is shown as this
        node last saw it.
      responses:
        "200": {description: The state, content: {application/json: {schema: {$ref: "#/components/schemas/Cluster"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/nodes:
    get:
      tags: [cluster]
      operationId: clusterNodes
      summary: Every node, with its recorded state and its live status
      description: >-
        The recorded state comes from the control group, and the rest from each node. `reachable` is false for a node that did not respond.
      responses:
        "200": {description: The nodes, content: {application/json: {schema: {$ref: "#/components/schemas/Nodes"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/nodes/{node}:
    parameters: [{$ref: "#/components/parameters/node"}]
    patch:
      tags: [cluster]
      operationId: changeNode
      summary: Change a node's weight or zone
      description: Data starts moving after the response; `progress` in GET /cluster shows how much is left.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NodeChange"}}}}
      responses: {"204": {description: Changed}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [cluster]
      operationId: removeNode
      summary: Permanently remove a node from the cluster
      description: |
        Refused (409, Busy) while the cluster needs the node's data. A running node must be drained first. A node that does not respond for
        five seconds is marked as gone, and all its data must exist elsewhere. The node can return with its data disks by
        `bucketdb cluster rejoin --replace`, or with empty directories.
      responses: {"204": {description: Removed}, default: {$ref: "#/components/responses/Problem"}}
  /cluster/nodes/{node}/drain:
    parameters: [{$ref: "#/components/parameters/node"}]
    post:
      tags: [cluster]
      operationId: drain
      summary: Start moving all of a node's data to other nodes
      description: Returns once the drain is recorded. GET /cluster/nodes shows when the node is `empty`, or a `note` on what blocks the drain.
      responses: {"204": {description: The drain has started}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [cluster]
      operationId: undrain
      summary: Cancel a drain, so that the node accepts data again
      description: >-
        The cluster plans the placement again, and moves the node's share back in the background.
      responses: {"204": {description: The drain is cancelled}, default: {$ref: "#/components/responses/Problem"}}
  /cluster/partitions:
    get:
      tags: [cluster]
      operationId: clusterPartitions
      summary: The current and planned replicas of every partition, and the state of the chunk groups
      description: >-
        A partition is `settled` when its replicas match the plan. It lacks replicas while `good` is below `wanted`.
      responses:
        "200": {description: The partitions, content: {application/json: {schema: {$ref: "#/components/schemas/Placement"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [cluster]
      operationId: grow
      summary: Raise the number of data partitions
      description: |
        Returns when the change is recorded. The new partitions take data once `progress.adding` in GET /cluster is 0, for which every node
        must respond or be removed. Refused (400) if the cluster has more partitions. It is safe to repeat.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Growth"}}}}
      responses: {"204": {description: Recorded}, default: {$ref: "#/components/responses/Problem"}}
  /cluster/partitions/{partition}/transfer:
    parameters: [{name: partition, in: path, required: true, schema: {type: integer, minimum: 0, maximum: 65535}, description: 0 is the control group}]
    post:
      tags: [cluster]
      operationId: transferLeadership
      summary: Temporarily transfer a partition's leadership to another node
      description: |
        Returns when the other node leads. After `keep`, or as soon as that node restarts, the cluster returns the leadership to the
        preferred node, the first in `planned`. Refused if the node has no replica in force (400), or is drained, gone, unreachable or far
        behind (409). It is safe to repeat.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LeadershipTransfer"}}}}
      responses:
        "200": {description: The new leader, content: {application/json: {schema: {$ref: "#/components/schemas/Leadership"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/clients:
    get:
      tags: [cluster]
      operationId: listClients
      summary: List the mounts that hold delegations or a client lease
      description: >-
        Requires the owner role on all buckets. The address is known only for mounts that have asked for delegations. `problems`
        names the nodes and partitions that did not respond.
      responses:
        "200": {description: The clients, content: {application/json: {schema: {$ref: "#/components/schemas/ClusterClients"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/clients/{session}:
    parameters: [{name: session, in: path, required: true, schema: {type: string}, description: the client's `id`}]
    delete:
      tags: [cluster]
      operationId: evictClient
      summary: End a client's delegations, client lease and locks
      description: >-
        Its locks pass to their waiters, and a mount that loses locks discards the changes that it has not sent. A live mount may get new
        delegations and locks; revoke its key to shut it out.
      responses:
        "200": {description: What it had, content: {application/json: {schema: {$ref: "#/components/schemas/Eviction"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /usage:
    get:
      tags: [buckets]
      operationId: usageReport
      summary: What is stored, by bucket and by owner
      description: >-
        Covers the buckets that the caller may read. It fails while a partition does not respond.
      responses:
        "200":
          description: The report
          content:
            application/json:
              schema:
                type: object
                required: [time, buckets, owners]
                additionalProperties: false
                properties:
                  time: {type: string, format: date-time}
                  buckets: {type: array, items: {$ref: "#/components/schemas/UsageRow"}}
                  owners: {type: array, items: {$ref: "#/components/schemas/UsageRow"}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/busiest:
    get:
      tags: [cluster]
      operationId: busiest
      summary: The recent traffic of the ten busiest users and buckets
      description: >-
        Sums the 50 busiest of each node, where a request counts like 64 KiB. Nodes keep this history in memory only.
      parameters:
        - {name: minutes, in: query, schema: {type: integer, minimum: 1, maximum: 60, default: 60}, description: how far to look back}
      responses:
        "200":
          description: The busiest first
          content:
            application/json:
              schema:
                type: object
                required: [times, users, buckets]
                additionalProperties: false
                properties:
                  times: {type: array, items: {type: string, format: date-time}, description: "the end of each minute, and now"}
                  users: {type: array, items: {$ref: "#/components/schemas/TenantHistory"}}
                  buckets: {type: array, items: {$ref: "#/components/schemas/TenantHistory"}}
                  problems: {type: array, items: {type: string}, description: the nodes whose traffic is missing}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/load:
    get:
      tags: [cluster]
      operationId: loadHistory
      summary: The last hour of client traffic, summed over the nodes
      description: >-
        Returns the request rate, errors, bytes and latency that the dashboard draws. Nodes keep this history in memory only.
      responses:
        "200":
          description: A point every ten seconds
          content:
            application/json:
              schema:
                type: object
                required: [points]
                additionalProperties: false
                properties:
                  points:
                    type: array
                    description: oldest first; a node's share is lost when it restarts
                    items:
                      type: object
                      required: [time, requests, failed, sent, received]
                      additionalProperties: false
                      properties:
                        time: {type: string, format: date-time, description: the end of the interval}
                        requests: {type: number, description: per second}
                        failed: {type: number, description: responses with a 5xx status per second}
                        sent: {type: number, description: bytes per second}
                        received: {type: number, description: bytes per second}
                        p50: {type: number, description: latency in seconds; absent without requests}
                        p99: {type: number}
                  problems: {type: array, items: {type: string}, description: nodes whose traffic is missing}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/settings:
    get:
      tags: [cluster]
      operationId: settings
      summary: The cluster's settings
      description: >-
        Returns the settings that apply to all nodes, as `bucketdb cluster settings` shows them.
      responses:
        "200": {description: The settings, content: {application/json: {schema: {$ref: "#/components/schemas/Settings"}}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [cluster]
      operationId: configure
      summary: Change some of the cluster's settings
      description: Omitted settings are unchanged; an unknown name is refused.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/SettingsChange"}}}}
      responses:
        "200": {description: All current settings, content: {application/json: {schema: {$ref: "#/components/schemas/Settings"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/jobs:
    get:
      tags: [cluster]
      operationId: jobs
      summary: The background jobs of all nodes
      description: >-
        Queries every node, and needs no quorum. Like every route under /cluster/jobs, it requires the owner role on all buckets.
      responses:
        "200": {description: The jobs, content: {application/json: {schema: {$ref: "#/components/schemas/Jobs"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/jobs/{job}/pause:
    parameters: [{$ref: "#/components/parameters/job"}]
    put:
      tags: [cluster]
      operationId: pauseJob
      summary: Pause a job on all nodes
      description: >-
        The pause is replicated, and outlasts restarts. The job has stopped on all nodes but those in `problems`. Refused (400, Invalid) if
        the job is `required`. It is safe to repeat.
      responses:
        "200": {description: That job, content: {application/json: {schema: {$ref: "#/components/schemas/Jobs"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [cluster]
      operationId: resumeJob
      summary: End the pause of a job
      description: Without a pause, nothing changes.
      responses:
        "200": {description: That job, content: {application/json: {schema: {$ref: "#/components/schemas/Jobs"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/jobs/{job}/run:
    parameters: [{$ref: "#/components/parameters/job"}]
    post:
      tags: [cluster]
      operationId: runJob
      summary: Run a job now
      description: Poll GET /cluster/jobs for the outcome, which is in `request`. Refused (409, Conflict) while the job is paused.
      parameters: [{name: node, in: query, schema: {type: string}, description: only on this node}]
      responses:
        "202": {description: That job, content: {application/json: {schema: {$ref: "#/components/schemas/Jobs"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/upgrade:
    get:
      tags: [cluster]
      operationId: upgrade
      summary: Each node's version, and whether the nodes can return to the previous release
      description: >-
        Queries every node, and needs no quorum. Until an upgrade is finished, the cluster keeps the formats of the previous release.
      responses:
        "200": {description: The upgrade, content: {application/json: {schema: {$ref: "#/components/schemas/Upgrade"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/upgrade/hold:
    put:
      tags: [cluster]
      operationId: holdUpgrade
      summary: Keep the upgrade from finishing by itself
      description: >-
        The hold is replicated, and outlasts restarts and returns to the previous release. Refused (409, Conflict) if the upgrade is
        finishing or finished. It is safe to repeat.
      responses: {"204": {description: Held}, default: {$ref: "#/components/responses/Problem"}}
    delete:
      tags: [cluster]
      operationId: undoUpgradeHold
      summary: Let the upgrade finish by itself again
      description: Time under the hold counts towards the seven days, so the upgrade may finish at once. Without a hold, nothing changes.
      responses: {"204": {description: Not held}, default: {$ref: "#/components/responses/Problem"}}
  /cluster/upgrade/finish:
    post:
      tags: [cluster]
      operationId: finishUpgrade
      summary: Switch to the new formats, after which no node can return to the previous release
      description: >-
        Overrides a hold, and responds when the cluster uses the new formats. Refused if a node runs an older version (500, Version) or does
        not respond (503, Unavailable). An interrupted finish completes by itself once every node responds. It is safe to repeat.
      responses: {"204": {description: Finished}, default: {$ref: "#/components/responses/Problem"}}
  /cluster/clock/confirm:
    post:
      tags: [cluster]
      operationId: confirmClock
      summary: Tell a lone node that its system clock is right, so that it deletes by age again
      description: >-
        Refused (409, Conflict) if that clock differs from `now` by more than 10 minutes, or if the node has peers. It is safe to repeat.
      parameters:
        - {name: now, in: query, required: true, schema: {type: string, format: date-time}, description: the current time}
      responses: {"204": {description: Confirmed}, default: {$ref: "#/components/responses/Problem"}}
  /cluster/check:
    get:
      tags: [cluster]
      operationId: check
      summary: Check the consistency of the store, and wait for the result
      description: |
        Checks that every name refers to an inode, every inode has its names, counts are correct, and the recorded chunks match those on
        disk. It also compares the replicas of each partition by hash, for which it appends one empty entry to the partition's log.
        It reads all metadata and no data, which is verified whenever it is read. A problem is reported only if three passes find it,
        so that a change in progress is not mistaken for one; a difference between replicas needs only one pass. The result is exact if
        `open` and `garbage` are 0. The request waits for a check that is running, starts another, and responds when that is done.
        The check goes on if the client leaves. Refused (409, Conflict) while the job `check` is paused.
      parameters:
        - {name: headers, in: query, schema: {type: boolean}, description: "as for POST /cluster/checks"}
      responses:
        "200": {description: The findings; `ok` is true if there are none but `stray-data`, content: {application/json: {schema: {$ref: "#/components/schemas/CheckResult"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/checks:
    post:
      tags: [cluster]
      operationId: startCheck
      summary: Start a check, unless one is running
      description: >-
        Starts what GET /cluster/check waits for. It is safe to repeat. Refused (409, Conflict) while the job `check` is paused.
      parameters:
        - {name: headers, in: query, schema: {type: boolean}, description: "read the header of every copy and shard; refused (409, Busy) while a check without it is running. Otherwise a cluster reads headers for 30 minutes, and a single node reads none"}
      responses:
        "202": {description: The check that is running, content: {application/json: {schema: {$ref: "#/components/schemas/CheckStatus"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [cluster]
      operationId: cancelCheck
      summary: Cancel the check that is running
      description: >-
        Ends the check, also if it is paused or another node began it. A request to GET /cluster/check that waits for it fails (409,
        Conflict), and the last result stays. Fails (404, NotFound) if no node that responds has a running check.
      responses:
        "200": {description: The check that was canceled, content: {application/json: {schema: {$ref: "#/components/schemas/CheckStatus"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /cluster/checks/{check}:
    parameters: [{name: check, in: path, required: true, schema: {type: string}, description: "a check's id, or `last` for the latest that has a result"}]
    get:
      tags: [cluster]
      operationId: awaitCheck
      summary: The progress or the result of a check
      description: >-
        Responds when the check has ended, or after five seconds. Only the node that began a check knows it, and forgets it when it has made
        another (404, NotFound). Refused (409, Conflict) while the check is paused.
      responses:
        "200": {description: That check, content: {application/json: {schema: {$ref: "#/components/schemas/CheckStatus"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /users:
    get:
      tags: [users]
      operationId: listUsers
      summary: All users with access keys and grants, without secrets
      description: >-
        Like every route under /users, it requires the owner role on all buckets. Grants on deleted buckets are omitted.
      responses:
        "200": {description: The users, content: {application/json: {schema: {$ref: "#/components/schemas/Users"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [users]
      operationId: addUser
      summary: Create a user without keys
      description: >-
        A name has 1 to 64 of `A-Za-z0-9._-@+`. Add a key so that the user can log in. The user can then create and own buckets, and use
        others as granted.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}}
      responses:
        "204": {description: Created}
        default: {$ref: "#/components/responses/Problem"}
  /users/{user}:
    parameters: [{$ref: "#/components/parameters/user"}]
    patch:
      tags: [users]
      operationId: changeUser
      summary: Rename, disable or enable a user
      description: >-
        A renamed user keeps its keys, roles and limits, but no bucket and no session.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/UserChange"}}}}
      responses:
        "204": {description: Changed}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [users]
      operationId: removeUser
      parameters: [{name: forget, in: query, allowEmptyValue: true, schema: {type: string}, description: "do not remember the removal, so that the same keys can be added again"}]
      summary: Remove a user with all its keys and grants
      description: The user's buckets are kept, and belong to any later user of that name.
      responses:
        "204": {description: Removed}
        default: {$ref: "#/components/responses/Problem"}
  /users/{user}/keys:
    parameters: [{$ref: "#/components/parameters/user"}]
    post:
      tags: [users]
      operationId: addKey
      summary: Add a client-generated access key to a user
      description: >-
        A user has up to 64 keys. With `instead`, the new key replaces an old one atomically. No request returns the secret.
        Temporary credentials are refused, and so is a key that was removed (409), unless `revive` is set.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NewKey"}}}}
      responses:
        "204": {description: The key works on every node}
        default: {$ref: "#/components/responses/Problem"}
  /users/{user}/keys/{key}:
    parameters: [{$ref: "#/components/parameters/user"}, {name: key, in: path, required: true, schema: {type: string}, description: an access key}]
    delete:
      tags: [users]
      operationId: removeKey
      parameters: [{name: forget, in: query, allowEmptyValue: true, schema: {type: string}, description: "do not remember the removal, so that the same keys can be added again"}]
      summary: Revoke an access key and its tokens
      description: This node refuses it immediately, and all others within a few seconds.
      responses:
        "204": {description: Revoked}
        default: {$ref: "#/components/responses/Problem"}
  /users/{user}/grants:
    parameters: [{$ref: "#/components/parameters/user"}]
    put:
      tags: [users]
      operationId: grant
      summary: Set a user's role on a bucket
      description: >-
        Replaces the user's role on that bucket; `none` revokes it, and the bucket `*` means all. A grant does not carry over to a bucket
        that is created again under the same name.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}}
      responses:
        "204": {description: The role is set}
        default: {$ref: "#/components/responses/Problem"}
  /users/{user}/sessions:
    parameters: [{$ref: "#/components/parameters/user"}]
    delete:
      tags: [users]
      operationId: revokeSessions
      summary: End all temporary credentials and logins of a user
      description: >-
        The user is a local one, or PROVIDER:SUBJECT. ID tokens that were issued earlier are refused too. Permanent keys stay valid.
      responses:
        "204": {description: "This node refuses them at once, and all others within a few seconds"}
        default: {$ref: "#/components/responses/Problem"}
  /sessions:
    delete:
      tags: [users]
      operationId: revokeAllSessions
      summary: End the temporary credentials of all users
      description: >-
        Replaces the cluster's secret behind temporary credentials, so that a copy of the old one is worthless. It requires the owner role on all buckets. Permanent keys and their dashboard logins stay valid.
      responses:
        "204": {description: "This node refuses them at once, and all others within a few seconds"}
        default: {$ref: "#/components/responses/Problem"}
  /providers:
    get:
      tags: [users]
      operationId: listProviders
      summary: The identity providers and their rules, without client secrets
      description: >-
        Like every route under /providers, it requires the owner role on all buckets. Rules for deleted buckets are omitted.
      responses:
        "200": {description: The providers, content: {application/json: {schema: {$ref: "#/components/schemas/Providers"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /providers/explain:
    post:
      tags: [users]
      operationId: explainToken
      summary: What an ID token would get, and why
      description: >-
        Issues no credentials. A token that would be refused gets 200, with the reason in `refusal`.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [id_token], additionalProperties: false, properties: {id_token: {type: string}}}}}}
      responses:
        "200": {description: The explanation, content: {application/json: {schema: {$ref: "#/components/schemas/Explanation"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /providers/{provider}:
    parameters: [{name: provider, in: path, required: true, schema: {type: string}, description: "a provider's name"}]
    put:
      tags: [users]
      operationId: setProvider
      summary: Add an OpenID Connect provider, or replace all of it but its rules
      description: >-
        A name has 1 to 32 of `A-Za-z0-9-_`, and stays with its issuer for ever. The node first fetches the provider's metadata and keys.
        Temporary credentials are refused.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ProviderSettings"}}}}
      responses:
        "204": {description: The provider is set}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [users]
      operationId: renameProvider
      summary: Rename an identity provider, and so its users
      description: >-
        The users keep their limits, but no bucket and no session.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}}
      responses:
        "204": {description: Renamed}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [users]
      operationId: removeProvider
      summary: Remove a provider with its rules
      description: >-
        Its sessions end, and do not return if it is added again.
      responses:
        "204": {description: Removed}
        default: {$ref: "#/components/responses/Problem"}
  /providers/{provider}/rules:
    parameters: [{name: provider, in: path, required: true, schema: {type: string}, description: "a provider's name"}]
    put:
      tags: [users]
      operationId: setRule
      summary: Give a role to the identities that have some claims
      description: >-
        Replaces the rule with the same claims and bucket; the role `none` removes it. A rule does not carry over to a bucket that is created
        again under the same name.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Rule"}}}}
      responses:
        "204": {description: The rule is set}
        default: {$ref: "#/components/responses/Problem"}
  /keys:
    get:
      tags: [users]
      operationId: listOwnKeys
      summary: The caller's access keys, and whether it may rotate them
      description: Any user may call it. Temporary credentials get no keys.
      responses:
        "200":
          description: The keys
          content:
            application/json:
              schema:
                type: object
                required: [keys, may_rotate]
                additionalProperties: false
                properties:
                  keys:
                    type: array
                    items:
                      type: object
                      required: [access_key, created]
                      additionalProperties: false
                      properties:
                        access_key: {type: string}
                        created: {type: string, format: date-time}
                  current: {type: string, description: the access key with which the request was made}
                  may_rotate: {type: boolean}
                  refusal: {type: string, description: why the caller may not}
        default: {$ref: "#/components/responses/Problem"}
  /keys/{key}/rotation:
    parameters: [{name: key, in: path, required: true, schema: {type: string}, description: one of the caller's access keys}]
    post:
      tags: [users]
      operationId: rotateOwnKey
      summary: Replace one of the caller's access keys with a client-generated one
      description: >-
        It needs the limit `rotate_keys`, or an administrator other than root. Temporary credentials are refused. The old key's tokens,
        links, logins and temporary credentials end with it. Store the new key before you send it, because a lost response leaves the old
        one revoked. A node accepts 64 rotations of a user at once, and then one every ten minutes.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [access_key, secret_key, current_secret]
              additionalProperties: false
              properties:
                access_key: {type: string, description: "BD and 18 random characters of A-Z 2-7"}
                secret_key: {type: string, description: "40 random characters of A-Z 2-7"}
                current_secret: {type: string, description: the secret of the key with which the request is made}
      responses:
        "204": {description: The new key works on every node}
        default: {$ref: "#/components/responses/Problem"}
  /permissions:
    get:
      tags: [users]
      operationId: listPermissions
      summary: What the caller may do
      description: >-
        Any user may call it. It predicts the decisions of roles, policies, limits and mirrors, and omits each action that must fail. An
        action that it lists can still fail, as for a quota or a lock. Without `bucket`, it covers all buckets that the caller may read. A
        bucket that is named is omitted if it does not exist, or if the caller may do nothing in it.
      parameters:
        - {name: bucket, in: query, schema: {type: string}, description: report only this bucket}
        - {name: storage, in: query, schema: {type: string}, description: "up to 16 storage schemes to check, such as `replicated:5,rs:4+2`"}
        - {name: key, in: query, schema: {type: string}, description: "the object that the actions on objects are about; one that is empty or ends in a slash stands for any key below it"}
      responses:
        "200":
          description: The actions
          content:
            application/json:
              schema:
                type: object
                required: [actions, buckets]
                additionalProperties: false
                properties:
                  actions: {type: array, items: {type: string}, description: "`create-bucket`, and `create-key` for other users"}
                  storage: {type: array, items: {type: string}, description: those of the query's storage schemes for which the cluster has enough nodes}
                  buckets:
                    type: array
                    items:
                      type: object
                      required: [name, actions]
                      additionalProperties: false
                      properties:
                        name: {$ref: "#/components/schemas/Name"}
                        actions:
                          type: array
                          items: {type: string}
                          description: >-
                            On objects: `download`, `read` (attributes, copies and links), `write`, `delete`, `move`, `move-folder` (only with
                            `bucket`), `tag`, `list-versions`, `read-versions` and `delete-versions`. On the bucket: `list-snapshots`,
                            `manage-snapshots`, `restore-snapshots`, `delete-bucket`, `set-policy`, `publish`, and `set-` with each field of a
                            change of the bucket (`set-encryption` only with `bucket` and without `key`). With `bucket`, on a folder:
                            `create-file` and `create-folder` directly in it, and `download-folder` (as a zip; predicted from its first page of keys).
                        read_only: {type: boolean, description: it is the read-only side of a mirror}
                        public: {type: boolean, description: "its policy or ACL opens something to everyone; reported to callers who may read the policy"}
                        public_acls: {type: boolean, description: "whether an object's own ACL can open it to everyone; absent unless the caller may read the policy"}
        default: {$ref: "#/components/responses/Problem"}
  /limits:
    get:
      tags: [users]
      operationId: listLimits
      summary: The caller's limits, and for an administrator all stored limits
      description: >-
        Any user may call it. Among the effective limits, one that is absent bounds nothing, except that an absent `rotate_keys` is false.
      responses:
        "200":
          description: The limits
          content:
            application/json:
              schema:
                type: object
                required: [effective, stored]
                additionalProperties: false
                properties:
                  effective: {$ref: "#/components/schemas/Limits"}
                  stored: {type: array, items: {$ref: "#/components/schemas/StoredLimits"}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [users]
      operationId: setLimits
      summary: Change the limits of a user, of a provider's rules, or the default
      description: >-
        Name either a user, or a provider and the claims of one of its rules. Limits that the request does not mention stay.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LimitsChange"}}}}
      responses:
        "204": {description: The limits are set}
        default: {$ref: "#/components/responses/Problem"}
  /login/providers:
    get:
      tags: [users]
      operationId: loginProviders
      summary: The providers at which people can sign in
      description: >-
        Like every route under /login, it needs no credentials.
      responses:
        "200": {description: The providers, content: {application/json: {schema: {$ref: "#/components/schemas/LoginProviders"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /login/browser:
    post:
      tags: [users]
      operationId: beginBrowserLogin
      summary: Begin a browser's sign-in at a provider
      description: >-
        `page` must be one of the provider's dashboard URLs. The response sets a cookie for ten minutes, which binds the sign-in to this browser.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [provider, page], additionalProperties: false, properties: {provider: {type: string}, page: {type: string}}}}}}
      responses:
        "200": {description: Where the browser signs in, content: {application/json: {schema: {type: object, required: [url], additionalProperties: false, properties: {url: {type: string}}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /login/browser/finish:
    post:
      tags: [users]
      operationId: finishBrowserLogin
      summary: Finish a browser's sign-in
      description: >-
        `query` is that with which the provider sent the browser back. The response sets the login cookie. Any node can finish a sign-in.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [query], additionalProperties: false, properties: {query: {type: string}}}}}}
      responses:
        "200": {description: The user, content: {application/json: {schema: {$ref: "#/components/schemas/Login"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /login/device:
    post:
      tags: [users]
      operationId: beginDeviceLogin
      summary: Begin a device flow at a provider
      description: >-
        Show `url` and `user_code` to the user, and send `device` to POST /login/session every `interval` seconds.
        If that fails with `NotSupported`, the provider refuses this user the scope offline_access: begin again with `no_offline_access`.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [provider], additionalProperties: false, properties: {provider: {type: string}, no_offline_access: {type: boolean}}}}}}
      responses:
        "200": {description: The flow, content: {application/json: {schema: {$ref: "#/components/schemas/DeviceLogin"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /login/session:
    post:
      tags: [users]
      operationId: newSession
      summary: Get temporary credentials
      description: >-
        Give one of an ID token, a device flow, and the `renewal` of an earlier session. The provider may accept a renewal only once, so store
        the new one. In HTTP Basic and bearer tokens, the session token takes the place of the access key.
      requestBody: {required: true, content: {application/json: {schema: {type: object, additionalProperties: false, properties: {id_token: {type: string}, device: {type: string}, renewal: {type: string}}}}}}
      responses:
        "200": {description: "The credentials, or that a device flow is pending", content: {application/json: {schema: {$ref: "#/components/schemas/Session"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /invitations:
    get:
      tags: [users]
      operationId: listInvitations
      summary: The invitations that have not expired
      description: >-
        Needs an administrator. The response has no secret.
      responses:
        "200": {description: The invitations, content: {application/json: {schema: {type: object, required: [invitations], properties: {invitations: {type: array, items: {$ref: "#/components/schemas/Invitation"}}}}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [users]
      operationId: invite
      summary: Invite a node, or a client of a user
      description: >-
        The caller generates a secret, and sends only its ID: the first 16 bytes of its SHA-256, in hexadecimal. Inviting a client needs
        an administrator's permanent key. Inviting a node needs root's, and a node that runs with `--tls-authority`. An invitation ends
        when it expires, and when that key is revoked or its user is no longer an administrator.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NewInvitation"}}}}
      responses:
        "204": {description: Created}
        default: {$ref: "#/components/responses/Problem"}
  /invitations/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    get:
      tags: [users]
      operationId: previewInvitation
      summary: The certificate authorities of an invitation, and the cluster's time
      description: >-
        Needs no credentials. The invited party cannot verify the node yet, so it compares the authorities with a hash in its token
        before it sends the secret.
      responses:
        "200": {description: The preview, content: {application/json: {schema: {$ref: "#/components/schemas/InvitationPreview"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [users]
      operationId: acceptInvitation
      summary: Accept an invitation, as a node or as a client
      description: >-
        Needs no credentials but the invitation's secret. The first request binds the invitation to its `machine` or its key. Only
        that request can be repeated.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Acceptance"}}}}
      responses:
        "200": {description: What the node or the client needs, content: {application/json: {schema: {$ref: "#/components/schemas/Admission"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [users]
      operationId: revokeInvitation
      summary: Revoke an invitation
      description: >-
        Needs an administrator. A key or a node that the invitation has added stays.
      responses:
        "204": {description: Revoked}
        default: {$ref: "#/components/responses/Problem"}
  /login:
    get:
      tags: [users]
      operationId: whoAmI
      summary: The logged-in user, and whether a login is required
      description: >-
        Needs no credentials, and returns 200 without `user` if nobody is logged in.
      responses:
        "200": {description: The user, content: {application/json: {schema: {$ref: "#/components/schemas/Login"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [users]
      operationId: login
      summary: Log a browser in
      description: |
        The response sets a cookie that represents the access key for 12 hours, or until the key is revoked. A change made with it needs the
        header Bucketdb-Csrf, with any value.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [access_key, secret_key], properties: {access_key: {type: string}, secret_key: {type: string}}}}}}
      responses:
        "200": {description: The user, content: {application/json: {schema: {$ref: "#/components/schemas/Login"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [users]
      operationId: logout
      summary: Log this browser out
      description: >-
        Clears the cookie. Only this node remembers the logout, so revoke the access key if the cookie was stolen.
      responses:
        "204": {description: Logged out}
        default: {$ref: "#/components/responses/Problem"}
  /:
    get:
      tags: [cluster]
      operationId: dashboard
      summary: The dashboard, a page for browsers
      description: >-
        The page itself needs no credentials. It gets all its data from this API.
      responses: {"200": {description: The page, content: {text/html: {schema: {type: string}}}}, default: {$ref: "#/components/responses/Problem"}}
  /dashboard/{file}:
    parameters: [{name: file, in: path, required: true, schema: {type: string}}]
    get:
      tags: [cluster]
      operationId: dashboardFile
      summary: A file of the dashboard
      description: >-
        Returns one of the scripts, styles and other static files that are built into the node.
      responses: {"200": {description: The file, content: {"*/*": {schema: {type: string}}}}, "302": {description: The page itself is at /}, "304": {$ref: "#/components/responses/NotModified"}, default: {$ref: "#/components/responses/Problem"}}
  /healthz:
    get:
      tags: [cluster]
      operationId: healthz
      summary: "Liveness: the process responds"
      description: >-
        Needs no credentials, and succeeds also while the node starts or is cut off. Use it to decide whether to restart a node.
      responses: {"200": {$ref: "#/components/responses/Health"}, default: {$ref: "#/components/responses/Problem"}}
  /pace:
    get:
      tags: [cluster]
      operationId: pace
      summary: The caller's rate limits and debt at this node
      description: >-
        Like every response to a user with a rate limit, this one has the header
        `Bucketdb-Pace: requests-wait=MS, bytes-wait=MS, requests-rate=N, bytes-rate=N`. The waits say when the user is within each limit again.
        No limit counts or refuses this request.
      responses: {"204": {description: Only the header}, default: {$ref: "#/components/responses/Problem"}}
  /readyz:
    get:
      tags: [cluster]
      operationId: readyz
      summary: "Readiness: 503 with the reason while the node starts or is cut off from the majority"
      description: >-
        Needs no credentials, and fails also while the node shuts down, is faulty, or has damaged metadata or a stopped replica. Use it to decide whether to send requests to a node.
      responses: {"200": {$ref: "#/components/responses/Health"}, default: {$ref: "#/components/responses/Problem"}}
  /metrics:
    get:
      tags: [cluster]
      operationId: metrics
      summary: Prometheus metrics
      description: >-
        Returns this node's metrics, and the cluster's health as it sees that, in the text format. Requires the read role on all buckets.
      responses: {"200": {description: The metrics, content: {"*/*": {schema: {type: string}}}}, default: {$ref: "#/components/responses/Problem"}}
  /diagnosis:
    get:
      tags: [cluster]
      operationId: diagnosis
      summary: This node's diagnostics
      description: The end of its log, its settings, metrics, build, limits and host, and goroutine and heap profiles. Secrets are removed. `bucketdb diagnose` collects them from all nodes.
      responses:
        "200": {description: A tar archive, content: {application/x-tar: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /openapi.json:
    get:
      tags: [cluster]
      operationId: openapi
      summary: This document
      description: >-
        Returns the OpenAPI description of this build as JSON. Needs no credentials.
      responses: {"200": {description: The document, content: {application/json: {schema: {type: object}}}}, default: {$ref: "#/components/responses/Problem"}}

components:
  parameters:
    quotaGrant: {name: Quota-Grant, in: header, schema: {type: string}, description: "32 random hexadecimal digits that identify the client's grants, on any request by inode number; or none, to spend no grant. Such a client gets room_in wherever a quota applies, room only if the disks are low, and claims under a quota."}
    allowPairs: {name: Allow-Pairs, in: header, schema: {type: boolean}, description: "create the key's directories even beside a symbolic link or a mount's file of the same name, as restores and imports do"}
    bucket: {name: bucket, in: path, required: true, schema: {type: string}}
    key: {name: key, in: path, required: true, schema: {type: string}, description: "the rest of the path, slashes included"}
    snapshot: {name: snapshot, in: path, required: true, schema: {type: string}}
    snapshotID: {name: id, in: query, schema: {type: string}, description: 410 unless the snapshot has this ID}
    snapshotKey: {name: key, in: query, schema: {type: string}}
    versionID: {name: version, in: path, required: true, schema: {type: string}, description: a version ID}
    user: {name: user, in: path, required: true, schema: {type: string}, description: a user's name}
    job: {name: job, in: path, required: true, schema: {type: string}, description: a background job's name}
    node: {name: node, in: path, required: true, schema: {type: string}, description: a node's id}
    inode: {name: inode, in: path, required: true, schema: {$ref: "#/components/schemas/ID"}}
    lockClass: {name: class, in: query, required: true, schema: {type: string, enum: [posix, flock, marker, database]}}
    lockOwner: {name: owner, in: query, required: true, schema: {type: string}, description: a 64-bit number}
    lockFirst: {name: first, in: query, schema: {type: integer, format: int64}, description: first byte; default 0}
    lockLast: {name: last, in: query, schema: {type: integer, format: int64}, description: last byte; default the end of the file}
    name: {name: name, in: query, required: true, schema: {type: string}, description: "any bytes but '/' and NUL, percent-encoded"}
    cursor: {name: cursor, in: query, schema: {type: string}, description: the cursor of the previous page}
    limit: {name: limit, in: query, schema: {type: integer, minimum: 1}}
    version: {name: version, in: query, schema: {type: string}, description: id of a version; default the latest}
    upload: {name: upload, in: query, schema: {type: string}, description: id of a multipart upload}
    ifMatch: {name: If-Match, in: header, schema: {type: string}}
    ifNoneMatch: {name: If-None-Match, in: header, schema: {type: string}}
    ifUnmodifiedSince: {name: If-Unmodified-Since, in: header, schema: {type: string}}
    session: {name: Bucketdb-Session, in: header, schema: {type: string}, description: 32 hexadecimal digits that name the client process}
    seq: {name: Bucketdb-Seq, in: header, schema: {type: integer, minimum: 1}, description: "unique for each mutation; Bucketdb-Ack gives the number up to which results are no longer needed, and Bucketdb-Retry: 1 means that this request may have been sent before"}
  requestBodies:
    Bytes: {content: {"*/*": {schema: {type: string, format: binary}}}}
  responses:
    Problem: {description: A problem, content: {application/json: {schema: {$ref: "#/components/schemas/Problem"}}}}
    NotModified: {description: The client's copy is current}
    Stored: {description: The object, content: {application/json: {schema: {$ref: "#/components/schemas/Object"}}}}
    Inode: {description: The record, content: {application/json: {schema: {$ref: "#/components/schemas/Inode"}}}}
    LockAnswer: {description: "Whether the lock is granted, and any conflicting lock", content: {application/json: {schema: {$ref: "#/components/schemas/LockAnswer"}}}}
    Lease: {description: The duration of the session's lease, content: {application/json: {schema: {$ref: "#/components/schemas/Lease"}}}}
    Written: {description: The new record and the offset written, content: {application/json: {schema: {$ref: "#/components/schemas/Written"}}}}
    Health: {description: Healthy, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
  schemas:
    Login:
      type: object
      required: [required]
      properties:
        required: {type: boolean, description: the node requires credentials}
        user: {type: string}
        role: {type: string, enum: [read, write, owner], description: the role on all buckets}
        labels: {type: boolean, description: "the user lacks the write role on all buckets, and the cluster lets such users use writeback and tickets"}
        person: {type: string, description: "of temporary credentials: a name for people to read"}
        expires: {type: string, format: date-time, description: of temporary credentials}
    LoginProviders:
      type: object
      required: [providers]
      properties:
        providers: {type: array, items: {type: object, required: [name, dashboard], properties: {name: {type: string}, dashboard: {type: boolean}}}}
    DeviceLogin:
      type: object
      required: [user_code, url, interval, expires_in, device]
      properties:
        user_code: {type: string}
        url: {type: string}
        complete_url: {type: string, description: includes the code}
        interval: {type: integer, description: seconds between polls}
        expires_in: {type: integer, description: seconds}
        device: {type: string, description: a secret}
    Session:
      type: object
      properties:
        pending: {type: boolean, description: the user has not finished the device flow}
        slow_down: {type: boolean, description: add 5 s to the interval}
        user: {type: string}
        person: {type: string}
        access_key: {type: string}
        secret_key: {type: string}
        session_token: {type: string}
        expires: {type: string, format: date-time}
        expires_in: {type: number, description: seconds}
        renewal: {type: string, description: a secret that gets the next session}
    ProviderSettings:
      type: object
      required: [issuer]
      additionalProperties: false
      properties:
        issuer: {type: string, description: "an https URL, exactly as in the tokens"}
        client_id: {type: string}
        client_secret: {type: string, description: never returned}
        audiences: {type: array, items: {type: string}, description: accepted besides the client ID}
        scopes: {type: array, items: {type: string}, description: requested besides openid}
        dashboard_urls: {type: array, items: {type: string}, description: the only addresses to which browsers are sent back}
        ca: {type: string, description: "PEM certificates to trust for the provider, instead of the system's"}
        max_session_seconds: {type: integer, description: "5 to 43200, which is the default"}
    Providers:
      type: object
      required: [providers]
      properties:
        providers:
          type: array
          items:
            type: object
            required: [name, settings, has_client_secret, rules]
            properties:
              name: {type: string}
              settings: {$ref: "#/components/schemas/ProviderSettings"}
              has_client_secret: {type: boolean}
              limits: {type: array, items: {$ref: "#/components/schemas/StoredLimits"}}
              rules: {type: array, items: {$ref: "#/components/schemas/Rule"}}
    UsageRow:
      type: object
      required: [owner, bytes, files, snapshot_bytes, upload_bytes, nameless_bytes]
      additionalProperties: false
      properties:
        bucket: {type: string, description: in the row of a bucket}
        owner: {type: string}
        buckets: {type: integer, description: in the row of an owner}
        bytes: {type: integer, description: as the quota counts them}
        files: {type: integer, description: files and directories}
        versions: {type: integer, description: noncurrent versions and delete markers; absent until they have been counted}
        snapshot_bytes: {type: integer, description: what only snapshots retain}
        upload_bytes: {type: integer, description: of unfinished multipart uploads}
        nameless_bytes: {type: integer, description: of removed files that may still be open}
        quota: {$ref: "#/components/schemas/Quota"}
    TenantHistory:
      type: object
      required: [name, requests, refused, failed, sent, received, request_rates, byte_rates]
      additionalProperties: false
      properties:
        name: {type: string}
        requests: {type: integer, description: in the whole period}
        refused: {type: integer, description: with status 4xx}
        failed: {type: integer, description: with status 5xx}
        sent: {type: integer, description: bytes}
        received: {type: integer, description: bytes}
        request_rates: {type: array, items: {type: number}, description: "per second, for each of the times"}
        byte_rates: {type: array, items: {type: number}, description: "sent and received per second, likewise"}
    Limits:
      type: object
      description: "-1 is unlimited; a stored limit that is absent is inherited"
      additionalProperties: false
      properties:
        buckets: {type: integer, description: how many buckets the user may have}
        quota_bytes: {type: integer, description: the quota of each bucket that the user creates}
        quota_files: {type: integer}
        quota_snapshot_bytes: {type: integer}
        public: {type: boolean, description: "whether policies and ACLs may open the user's buckets to everyone"}
        requests_per_second: {type: integer, description: on each node}
        bytes_per_second: {type: integer, description: on each node}
        rotate_keys: {type: boolean, description: "whether a local user may replace its own access keys; false unless something sets it"}
    StoredLimits:
      type: object
      required: [limits]
      additionalProperties: false
      properties:
        user: {type: string, description: "a local user, `PROVIDER:SUBJECT`, or `*` for the default"}
        provider: {type: string}
        claims: {type: object, additionalProperties: {type: string}}
        limits: {$ref: "#/components/schemas/Limits"}
    LimitsChange:
      type: object
      additionalProperties: false
      properties:
        user: {type: string, description: "a local user, `PROVIDER:SUBJECT`, or `*` for the default"}
        provider: {type: string}
        claims: {type: object, additionalProperties: {type: string}}
        set: {$ref: "#/components/schemas/Limits"}
        inherit: {type: array, items: {type: string}, description: the names of limits to remove}
    Rule:
      type: object
      required: [claims, bucket, role]
      additionalProperties: false
      properties:
        claims: {type: object, additionalProperties: {type: string}, description: a token must have all of them; a value that ends in * is a prefix}
        bucket: {$ref: "#/components/schemas/Name"}
        role: {type: string, enum: [none, read, write, owner]}
        arrived: {type: boolean, description: "it is the other site's, in a provider that is this site's own"}
    Explanation:
      type: object
      required: [rules, grants]
      properties:
        refusal: {type: string, description: absent if the token would get credentials}
        provider: {type: string}
        user: {type: string}
        person: {type: string}
        expires: {type: string, format: date-time, description: of the token}
        rules:
          type: array
          items: {type: object, required: [rule, matches], properties: {rule: {$ref: "#/components/schemas/Rule"}, matches: {type: boolean}, reason: {type: string}}}
        grants: {type: array, items: {$ref: "#/components/schemas/Grant"}}
    Ticket: {type: string, pattern: "^[0-9a-f]{16}$", description: lets a user with only some buckets use the file after it has lost its name}
    LabelProgress:
      type: object
      description: what remains of verifying which buckets files are in
      required: [all, moving, partitions, names, directories]
      properties:
        all: {type: boolean, description: every bucket is being verified after an upgrade}
        moving: {type: integer, description: buckets between which directories have moved}
        partitions: {type: integer, description: partitions that have yet to finish after an upgrade}
        names: {type: integer, format: int64, description: names that those have verified}
        directories: {type: integer, description: about how many directories wait to be relabeled}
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
              limits: {$ref: "#/components/schemas/Limits"}
              disabled: {type: boolean, description: its keys are refused}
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
        role: {type: string, enum: [none, read, write, owner, mirror], description: "owner includes write, and write and mirror include read; the bucket * means all buckets"}
    NewKey:
      type: object
      required: [access_key, secret_key]
      additionalProperties: false
      properties:
        access_key: {type: string, description: "3 to 128 of A-Z a-z 0-9 . _ - @ + ="}
        secret_key: {type: string, minLength: 8, maxLength: 128}
        instead: {type: string, description: an access key of the user to revoke in the same step}
        revive: {type: boolean, description: allow a key that was removed}
    NewInvitation:
      type: object
      required: [id, seconds, access_key, signature]
      additionalProperties: false
      properties:
        id: {type: string}
        user: {type: string, description: "the user whose client is invited; without it, a node is"}
        seconds: {type: integer, description: "until it expires, up to 30 days"}
        access_key: {type: string, description: "the caller's"}
        signature: {type: string, description: "the HMAC-SHA256 of `invitation ID USER` under `bucketdb token SECRET-KEY`, in hexadecimal"}
        authorities: {type: string, description: the PEM certificates by which the invited party verifies the nodes}
    Invitation:
      type: object
      required: [id, issuer_key, expires, used]
      properties:
        id: {type: string}
        user: {type: string, description: absent from the invitation of a node}
        issuer_key: {type: string, description: the access key that created it}
        expires: {type: string, format: date-time}
        used: {type: boolean}
        refused: {type: boolean, description: "that key is revoked, or is no longer an administrator's"}
    InvitationPreview:
      type: object
      required: [time]
      properties:
        time: {type: string, format: date-time}
        authorities: {type: string}
    Acceptance:
      type: object
      required: [secret]
      additionalProperties: false
      properties:
        secret: {type: string}
        access_key: {type: string, description: "of a client: the key to add, which is BD and 18 random characters from A-Z 2-7; its secret has 40"}
        secret_key: {type: string}
        machine: {type: string, description: "of a node: a random text of 16 characters or more, which only that machine knows"}
        node: {type: string, description: "of a node: its ID"}
        peer: {type: string, description: "of a node: its HOST:PORT for other nodes"}
        dry_run: {type: boolean, description: "check the request, but neither bind the invitation nor return secrets"}
    Admission:
      type: object
      required: [cluster, nodes]
      properties:
        cluster: {type: string, description: its ID}
        user: {type: string}
        nodes: {type: array, items: {type: string}, description: the HOST:PORT of each node for clients}
        s3: {type: string, description: the HOST:PORT on which the responding node listens for S3}
        peers: {type: array, items: {type: string}, description: "for a node: the HOST:PORT of each node for other nodes"}
        secrets:
          type: object
          description: for a node; each is the text of a file
          properties:
            cluster: {type: string}
            root: {type: string}
            authorities: {type: string}
            authority_key: {type: string}
            encryption_keys: {type: string}
    UserChange:
      type: object
      additionalProperties: false
      properties:
        name: {type: string}
        disabled: {type: boolean}
        travels: {type: boolean, description: "make one of a serving site's own users a user of both sites"}
    Removals:
      type: object
      required: [removals]
      additionalProperties: false
      properties:
        removals:
          type: array
          maxItems: 500
          items:
            type: object
            required: [key, user]
            additionalProperties: false
            properties:
              key: {type: string, description: "the first half of the SHA-256 of its ID, a zero byte and its secret, in hexadecimal"}
              id: {type: string, description: of the access key}
              user: {type: string}
              with_user: {type: boolean, description: the user was removed too}
    ConfigurationCheck:
      type: object
      additionalProperties: false
      properties:
        buckets: {type: object, additionalProperties: {type: object}, description: "by name, the fields of a change of a bucket, which need not exist"}
        providers: {type: object, additionalProperties: {$ref: "#/components/schemas/ProviderSettings"}}
        access_keys: {type: array, items: {type: string}, description: those that users are to get}
    OtherSite:
      type: object
      additionalProperties: false
      properties:
        promoted: {type: boolean}
        error: {type: string, description: why it could not be asked}
    SiteBudget:
      type: object
      additionalProperties: false
      properties:
        bytes: {type: integer, format: int64, description: what the accepted site's live and deleted buckets share}
        used: {type: integer, format: int64}
        deleted: {type: integer, format: int64, description: the part that the deleted ones use}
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
        mode: {type: integer, description: "the permission bits, in listings of objects"}
        has_acl: {type: boolean, description: "in listings of objects: the file has a POSIX ACL; GET and HEAD send it as Bucketdb-Has-Acl"}
        content_type: {type: string, description: "the stored type, or else one derived from the key's extension"}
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
      x-mount-only: true
      type: object
      required: [name, inode]
      additionalProperties: false
      properties: {name: {$ref: "#/components/schemas/Name"}, inode: {$ref: "#/components/schemas/ID"}}
    Snapshot:
      type: object
      required: [name, id, created]
      additionalProperties: false
      properties:
        name: {type: string}
        id: {type: string}
        created: {type: string, format: date-time}
        scheduled: {type: boolean}
        mirror: {type: boolean, description: "a mirror took it, and will delete it"}
        backup: {type: boolean, description: a backup took it}
        expires: {type: string, format: date-time, description: only of an undo snapshot and that of a backup}
        bytes: {type: integer, format: int64}
    SnapshotSchedule:
      type: object
      additionalProperties: false
      properties:
        hourly: {type: integer}
        daily: {type: integer}
        weekly: {type: integer}
    SnapshotList:
      type: object
      required: [snapshots, schedule]
      additionalProperties: false
      properties:
        snapshots: {type: array, items: {$ref: "#/components/schemas/Snapshot"}}
        schedule: {$ref: "#/components/schemas/SnapshotSchedule"}
        failure: {$ref: "#/components/schemas/ScheduleFailure"}
    Fault:
      type: object
      required: [node, message]
      additionalProperties: false
      properties:
        node: {type: string, description: "a node that half works, or one end of a link that fails"}
        peer: {type: string, description: the other end of the link}
        message: {type: string}
    ScheduleFailure:
      type: object
      required: [bucket, since, error]
      additionalProperties: false
      properties:
        bucket: {type: string}
        since: {type: string, format: date-time}
        error: {type: string}
    NewSnapshot:
      type: object
      additionalProperties: false
      properties:
        name: {type: string}
    SnapshotSettings:
      type: object
      required: [schedule]
      additionalProperties: false
      properties:
        schedule: {$ref: "#/components/schemas/SnapshotSchedule"}
    SnapshotChange:
      type: object
      required: [key, kind]
      additionalProperties: false
      properties:
        key: {$ref: "#/components/schemas/Name"}
        kind: {type: string, enum: [added, removed, modified, renamed]}
        from: {$ref: "#/components/schemas/Name"}
        old: {$ref: "#/components/schemas/Object"}
        new: {$ref: "#/components/schemas/Object"}
    SnapshotDiff:
      type: object
      required: [changes]
      additionalProperties: false
      properties:
        changes: {type: array, items: {$ref: "#/components/schemas/SnapshotChange"}}
        ranges:
          type: array
          description: an element for each change
          items: {type: array, items: {type: object, additionalProperties: false, properties: {offset: {type: integer}, length: {type: integer}}}}
        cursor: {type: string}
    NewRemote:
      type: object
      required: [endpoints]
      additionalProperties: false
      properties:
        endpoints: {type: array, items: {type: string}}
        access_key: {type: string}
        secret_key: {type: string}
        ca: {type: string, description: "certificates in PEM; by default the system's"}
    RemoteList:
      type: object
      required: [remotes]
      additionalProperties: false
      properties:
        remotes:
          type: array
          items:
            type: object
            required: [name, endpoints]
            additionalProperties: false
            properties:
              name: {type: string}
              endpoints: {type: array, items: {type: string}}
              has_credentials: {type: boolean}
              has_ca: {type: boolean}
    MirrorSettings:
      type: object
      required: [remote, remote_bucket, every_seconds]
      additionalProperties: false
      properties:
        remote: {type: string}
        remote_bucket: {type: string}
        every_seconds: {type: number}
        rate: {type: integer, format: int64, description: "bytes per second, after compression; 0 is unlimited"}
        allow_unencrypted: {type: boolean, description: "send encrypted data without TLS, and into a bucket that does not encrypt"}
        history: {type: boolean, description: "carry versions, delete markers, locks and SSE-C objects, for good; a new mirror does so by default"}
        no_history: {type: boolean, description: add a new mirror without them}
    Mirror:
      type: object
      required: [bucket, state, every_seconds, lag_seconds]
      additionalProperties: false
      properties:
        bucket: {type: string}
        state: {type: string, enum: [sending, demoting, attaching, receiving, reverting, promoting, promoted]}
        remote: {type: string}
        remote_bucket: {type: string}
        every_seconds: {type: number}
        rate: {type: integer, format: int64, description: "bytes per second, after compression; 0 is unlimited"}
        allow_unencrypted: {type: boolean, description: "send encrypted data without TLS, and into a bucket that does not encrypt"}
        history: {type: boolean, description: it is to carry history}
        has_history: {type: boolean, description: the last complete point has carried it}
        max_retention_days: {type: integer, description: "at a target, how far ahead its source may lock a version"}
        snapshot: {type: string, description: has the last complete point; absent during the first copy}
        transferring: {type: boolean}
        lag_seconds: {type: number, description: since the source was as the target shows it}
        behind: {type: boolean, description: the lag exceeds two intervals and half a minute}
        source_demoted: {type: boolean, description: "the target has everything, and waits to be promoted"}
        last_success: {type: string, format: date-time}
        last_error: {type: string}
        last_error_at: {type: string, format: date-time}
        failing: {type: boolean, description: nothing has succeeded since the last error}
        sent_bytes: {type: integer, format: int64, description: "in the latest round, after compression"}
        left_out:
          type: object
          additionalProperties: false
          properties: {customer_key_objects: {type: integer}, noncurrent_versions: {type: integer}}
        saved: {type: string, description: the snapshot with the changes that a demoted source had not sent}
        customer_key_snapshot: {type: string, description: the latest snapshot with SSE-C objects that a point from the other site has displaced}
        of_site: {type: boolean, description: it is a part of the mirror of all buckets}
        origin: {type: string, description: "at such a target, the source's cluster and bucket"}
        source_gone: {type: boolean, description: that bucket was deleted or excluded}
        source_bucket: {type: string, description: its name at the other site}
        deleted: {type: boolean, description: "that bucket was deleted, and this one stays until an administrator deletes it"}
        at_source:
          type: object
          additionalProperties: false
          properties: {customer_key_objects: {type: integer}, noncurrent_versions: {type: integer}, retained_objects: {type: integer}}
    SealRequest:
      type: object
      additionalProperties: false
      properties:
        key: {type: string, description: "an age recipient; the default is the cluster's configuration key"}
    Site:
      type: object
      additionalProperties: false
      properties:
        key: {type: string, description: the public half of the configuration key}
        outbound: {$ref: "#/components/schemas/SiteOutbound"}
        stands_by: {type: boolean, description: "the site was demoted, and has not been promoted since"}
        switched: {type: boolean, description: it has ever been promoted or demoted}
        inbound: {$ref: "#/components/schemas/SiteInbound"}
        configurations: {type: array, items: {$ref: "#/components/schemas/SiteConfiguration"}}
    SiteChange:
      type: object
      additionalProperties: false
      properties:
        key: {type: string, description: an age recipient}
        mirror: {$ref: "#/components/schemas/SiteMirror"}
        accept: {$ref: "#/components/schemas/SiteTerms"}
        step: {type: string, enum: [freeze, promote, demote, remove]}
        rename:
          type: object
          description: "renames a target in a promotion; without a name, it counts as deleted"
          required: [root]
          additionalProperties: false
          properties: {root: {type: string}, name: {type: string}}
        promotion: {$ref: "#/components/schemas/SitePromotion"}
    SiteMirror:
      type: object
      additionalProperties: false
      properties:
        remote: {type: string}
        every_seconds: {type: number}
        rate: {type: integer, format: int64, description: bytes per second of all buckets together}
        allow_unencrypted: {type: boolean}
        history: {type: boolean, description: as for one bucket}
        no_history: {type: boolean, description: as for one bucket}
        exclude: {type: array, items: {type: string}, description: patterns of bucket names}
        key: {type: string, description: "an age recipient for which the configuration is sealed, in place of the cluster's key"}
    SiteOutbound:
      type: object
      additionalProperties: false
      properties:
        settings: {$ref: "#/components/schemas/SiteMirror"}
        demoted: {type: boolean}
        pending: {type: boolean, description: the cluster has not acted on the latest change yet}
        error: {type: string, description: why the configuration or a bucket is not being mirrored}
        target_promoted: {type: boolean}
        own: {type: array, items: {type: string}, description: up to 20 users and providers that are not sent}
    SiteTerms:
      type: object
      additionalProperties: false
      properties:
        user: {type: string}
        buckets: {type: integer, description: how many it may create}
        quota: {$ref: "#/components/schemas/Quota"}
        schedule: {$ref: "#/components/schemas/SnapshotSchedule"}
        storage: {$ref: "#/components/schemas/Storage"}
        max_retention_days: {type: integer, description: "how far ahead the site may lock a version; 0 is the default"}
    SiteInbound:
      type: object
      additionalProperties: false
      properties:
        terms: {$ref: "#/components/schemas/SiteTerms"}
        promoted: {type: boolean, description: the cluster takes no further buckets or configurations}
        configured: {type: boolean, description: a configuration has arrived since the last acceptance or demotion}
        promotion: {$ref: "#/components/schemas/SitePromotion"}
    SitePromotion:
      type: object
      additionalProperties: false
      properties:
        planned: {type: boolean, description: the other site had been demoted}
        applied: {type: integer, description: the configuration that was applied}
        pending: {type: array, items: {type: string}, description: "the users, providers and buckets to which it was not"}
    SiteConfiguration:
      type: object
      additionalProperties: false
      properties:
        id: {type: integer}
        received: {type: string, format: date-time}
        size: {type: integer}
    UnmirroredBucket:
      type: object
      additionalProperties: false
      properties:
        name: {type: string}
        excluded: {type: boolean}
        refusal: {type: string, description: the target's}
    ObjectLock:
      type: object
      additionalProperties: false
      properties:
        mode: {type: string, enum: [governance, compliance], description: of the default retention}
        days: {type: integer}
        years: {type: integer}
    MirrorDemotion:
      type: object
      required: [rolls_back, unsent]
      additionalProperties: false
      properties:
        rolls_back: {type: boolean, description: "the bucket would return to the last common point, because it or its target was promoted"}
        target_error: {type: string, description: "why the target could not be asked; if it was promoted, the bucket is rolled back"}
        unsent: {type: boolean, description: "a rollback would move changes out of the bucket, into a snapshot"}
    MirrorList:
      type: object
      required: [mirrors]
      additionalProperties: false
      properties:
        mirrors: {type: array, items: {$ref: "#/components/schemas/Mirror"}}
    RestoreRequest:
      type: object
      additionalProperties: false
      properties:
        path: {$ref: "#/components/schemas/Name"}
        as: {type: string, description: a new bucket}
        keep_new: {type: boolean}
        owner: {type: string}
        dry_run: {type: boolean, description: "change nothing, but list the changes"}
        no_undo: {type: boolean, description: take no snapshot of what is replaced}
        public: {type: boolean, description: "also restore what objects' ACLs or tags opened to everyone; otherwise the last line has `kept_private` if any is left out"}
    BulkDeletion:
      type: object
      required: [items]
      additionalProperties: false
      properties:
        items:
          type: array
          items:
            type: object
            required: [key, inode]
            additionalProperties: false
            properties:
              key: {$ref: "#/components/schemas/Name"}
              inode: {$ref: "#/components/schemas/ID"}
              version: {type: string, description: "the ID of a noncurrent version or a delete marker; omit it for the current object"}
    BulkResult:
      type: object
      required: [left]
      additionalProperties: false
      properties:
        left: {type: array, items: {type: integer}, description: "the indexes of the items that were not deleted"}
    HistoryPage:
      type: object
      required: [entries]
      additionalProperties: false
      properties:
        entries: {type: array, items: {$ref: "#/components/schemas/HistoryEntry"}}
        cursor: {type: string}
    HistoryEntry:
      type: object
      required: [key]
      additionalProperties: false
      properties:
        key: {$ref: "#/components/schemas/Name"}
        id: {type: string, description: "the version ID; absent for a directory, and in a bucket that was never versioned"}
        noncurrent: {type: boolean}
        marker: {type: boolean, description: "a delete marker, whose time is the `ctime` of its node"}
        node: {$ref: "#/components/schemas/Inode"}
        retention: {$ref: "#/components/schemas/Retention"}
        legal_hold: {type: boolean}
        encrypted: {type: boolean, description: encrypted at rest}
        customer_key: {type: boolean, description: encrypted by SSE-C}
        edited: {type: boolean, description: "it shares bytes with an earlier version, as after a write in place"}
        gone: {type: boolean, description: the key has nothing left}
        unreadable: {type: string, description: why it has no node}
    Retention:
      type: object
      required: [mode]
      additionalProperties: false
      properties:
        mode: {type: string, description: "`governance` or `compliance`; in a change, an empty string removes one that has ended"}
        until: {type: string, format: date-time}
    VersionChange:
      type: object
      required: [key]
      additionalProperties: false
      properties:
        key: {$ref: "#/components/schemas/Name"}
        id: {type: string, description: the version ID; the default is the current version}
        tags: {type: string, description: "`NAME=VALUE&NAME=VALUE`, escaped as in a query; an empty string removes them"}
        retention: {$ref: "#/components/schemas/Retention"}
        legal_hold: {type: boolean}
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
              latest: {type: boolean, description: "the current version, which may be a delete marker"}
              marker: {type: boolean, description: "a delete marker, which has no content"}
        prefixes: {type: array, items: {$ref: "#/components/schemas/Name"}}
        cursor: {type: string}
    Share:
      type: object
      required: [path]
      properties:
        path: {type: string, description: including the query; valid on the host that was asked}
        expires: {type: string, format: date-time, description: or earlier if the access key is revoked; absent if the node requires no credentials}
        shortened: {type: boolean, description: "it ends earlier than asked, with the temporary credentials that made it"}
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
      description: "How new data in a bucket is compressed on disk: zstd, snappy, none, or default, which follows each node's --compression and is omitted in responses."
    BucketChange:
      type: object
      description: Exactly one of these fields.
      properties:
        storage: {$ref: "#/components/schemas/Storage"}
        quota: {$ref: "#/components/schemas/Quota"}
        versioning: {type: boolean, description: whether replaced and deleted objects are kept as versions}
        object_lock: {$ref: "#/components/schemas/ObjectLock"}
        mount_retention: {type: boolean, description: whether a file without a retention gets the default one when it becomes a noncurrent version}
        compression: {$ref: "#/components/schemas/Compression"}
        encryption: {type: boolean, description: whether new data is encrypted}
        webhook: {$ref: "#/components/schemas/Webhook"}
        lifecycle: {type: array, items: {$ref: "#/components/schemas/LifecycleRule"}, description: "replaces all existing rules; an empty list removes them. Amazon's form, an object with Rules, is accepted too"}
    LifecycleRule:
      type: object
      description: >-
        An S3 lifecycle rule, applied in the background. It covers the objects that match all of prefix, tags, above and below, and needs at
        least one of the fields after those. Periods are rounded up to the next midnight (UTC); 0 is the same as omitted, and means never. A
        change with an unknown, null or repeated field is refused.
      additionalProperties: false
      properties:
        id: {type: string, maxLength: 255, description: a unique name of your choice}
        "off": {type: boolean, description: the rule is kept but disabled}
        prefix: {type: string, description: key prefix}
        tags: {type: object, additionalProperties: {type: string}}
        above: {type: integer, format: int64, description: only objects larger than this many bytes}
        below: {type: integer, format: int64, description: only objects smaller than this many bytes}
        days: {type: integer, description: days after its last change until an object is deleted; in a versioned bucket it becomes a noncurrent version}
        date: {type: string, format: date-time, description: "like days, but at this midnight (UTC)"}
        version_days: {type: integer, description: days until a noncurrent version is deleted}
        keep_versions: {type: integer, maximum: 100, description: always keep this many of the newest noncurrent versions of each key}
        markers: {type: boolean, description: remove delete markers that have no versions left}
        upload_days: {type: integer, description: days after its start until an incomplete multipart upload is aborted}
    Webhook:
      type: object
      description: Where a bucket's changes are sent, as S3 event messages. Only administrators can set it, and it is replaced as a whole. The nodes send the requests.
      required: [url]
      additionalProperties: false
      properties:
        url: {type: string, description: http or https; an empty URL removes the webhook}
        "off": {type: boolean, description: "nothing is sent, and undelivered events are discarded"}
        events:
          type: array
          items: {type: string}
          description: s3:ObjectCreated:Put, :Copy, :CompleteMultipartUpload, s3:ObjectRemoved:Delete, :DeleteMarkerCreated, or a prefix followed by *; default all
        prefix: {type: string, description: key prefix}
        suffix: {type: string, description: key suffix}
        authorization: {type: string, writeOnly: true, description: "value of the requests' Authorization header; a single word is a bearer token"}
        secret: {type: string, writeOnly: true, description: "24 to 64 bytes in base64: the Standard Webhooks signing key"}
        authorized: {type: boolean, description: "an authorization is set; a request with the same URL keeps it by this"}
        signed: {type: boolean, description: "a secret is set; a request with the same URL keeps it by this"}
    Quota:
      type: object
      description: A bucket's limits. An omitted field, or 0, means no limit.
      additionalProperties: false
      properties:
        bytes: {type: integer, format: int64, minimum: 0, description: "total size of its files, regardless of copies"}
        files: {type: integer, format: int64, minimum: 0, description: files and directories}
        snapshot_bytes: {type: integer, format: int64, minimum: 0, description: new snapshots are refused while the others retain this much}
    UnfinishedUsage:
      type: object
      description: What a bucket stores besides its usage. That has a separate allowance of the same size as the quota.
      required: [upload_bytes, uploads, nameless_bytes, nameless_files]
      additionalProperties: false
      properties:
        upload_bytes: {type: integer, format: int64, description: in the parts of multipart uploads}
        uploads: {type: integer, format: int64, description: that are neither completed nor aborted}
        nameless_bytes: {type: integer, format: int64}
        nameless_files: {type: integer, format: int64, description: "removed files that are still open, or not yet reclaimed"}
    BucketUsage:
      type: object
      description: A bucket's usage.
      required: [bytes, files]
      additionalProperties: false
      properties:
        bytes: {type: integer, format: int64}
        files: {type: integer, format: int64, description: files and directories}
        snapshot_bytes: {type: integer, format: int64, description: deleted and overwritten data that only its snapshots retain}
    Storage:
      type: object
      description: "The storage scheme: {type: replicated, copies: 3}, which is the default, or {type: rs, data: 4, parity: 2}. Each copy or shard is on a different node."
      required: [type]
      additionalProperties: false
      properties:
        type: {type: string, enum: [replicated, rs]}
        copies: {type: integer, minimum: 1, maximum: 64}
        data: {type: integer, minimum: 2, maximum: 63}
        parity: {type: integer, minimum: 1, maximum: 62}
    Rewriting:
      type: object
      description: Progress of rewriting existing data after a change of storage scheme; absent when finished.
      required: [started, pass, seen, walked, left]
      additionalProperties: false
      properties:
        started: {type: string, format: date-time}
        pass: {type: integer, description: number of the pass over the bucket's names; the last pass finds nothing to change}
        seen: {type: integer, description: names scanned in this pass}
        walked: {type: boolean, description: all passes are finished}
        left: {type: integer, description: estimated files left to rewrite in the whole cluster}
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
        versioning: {type: string, enum: [enabled, suspended], description: absent if the bucket was never versioned}
        object_lock: {$ref: "#/components/schemas/ObjectLock"}
        mount_retention: {type: boolean, description: the default retention covers the files of mounts}
        compression: {$ref: "#/components/schemas/Compression"}
        encryption: {type: boolean, description: new data is encrypted}
        usage: {$ref: "#/components/schemas/BucketUsage", description: only in responses about a single bucket}
        unfinished: {$ref: "#/components/schemas/UnfinishedUsage", description: "comes with `usage`, unless it is all zero"}
        webhook: {$ref: "#/components/schemas/Webhook"}
        lifecycle: {type: array, items: {$ref: "#/components/schemas/LifecycleRule"}, description: "only in responses about a single bucket, if the caller may see the rules"}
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
      properties:
        parts: {type: array, items: {$ref: "#/components/schemas/Part"}}
        next: {type: integer}
        sparse: {$ref: "#/components/schemas/SparseFile"}
    SparseFile:
      description: Completes an upload as a file with holes. Its parts hold the ranges of data back to back, and the PartList has no others.
      type: object
      required: [parts, size, data]
      additionalProperties: false
      properties:
        parts: {type: array, items: {$ref: "#/components/schemas/Part"}}
        size: {type: integer, format: int64}
        data: {type: array, maxItems: 32768, items: {$ref: "#/components/schemas/DataRange"}}
    DataRange:
      type: object
      required: [offset, length]
      additionalProperties: false
      properties: {offset: {type: integer, format: int64}, length: {type: integer, format: int64}}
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
        version_links: {type: integer, description: how many of nlink are noncurrent versions}
        ticket: {$ref: "#/components/schemas/Ticket"}
        size: {type: integer, format: int64}
        blocks: {type: integer, format: int64, description: allocated bytes}
        room: {type: integer, format: int64, description: "approximate space left in its bucket, if low; only in responses to create and write"}
        bucket: {$ref: "#/components/schemas/ID", description: "the root of a bucket that has it, unless it is a root itself or the user may not read that bucket; it lags while a directory moves between buckets"}
        room_in: {$ref: "#/components/schemas/ID", description: "with room, or if a quota applies: the directory at which to reserve space (POST /fs/dirs/{inode}/room)"}
        write_through: {type: boolean, description: "another bucket's quota may refuse a write, so clients should send each write at once"}
        keeps: {type: boolean, description: "its bucket has versioning or a webhook, so clients must announce in-place changes (POST /fs/dirs/{inode}/snap)"}
        atime: {$ref: "#/components/schemas/Nanoseconds"}
        mtime: {$ref: "#/components/schemas/Nanoseconds"}
        ctime: {$ref: "#/components/schemas/Nanoseconds"}
        btime: {$ref: "#/components/schemas/Nanoseconds"}
        version: {type: integer, format: int64, description: increases when the content changes}
        change: {type: integer, format: int64, description: increases on any change}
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
        umasked: {type: integer, description: permission bits that the creator's umask removed from mode; they apply in a directory with a default ACL}
        exclusive: {type: boolean, description: fail if the name exists}
        xattrs:
          type: array
          description: initial extended attributes; not for directories
          items:
            type: object
            required: [name, value]
            properties: {name: {$ref: "#/components/schemas/Name"}, value: {type: string, description: base64}}
        etag: {type: string, description: "the ETag of the accompanying content, instead of one that the server computes"}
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
        previous_version: {type: integer, format: int64, description: "the version replaced, if known"}
    CopyRange:
      type: object
      required: [source, source_offset, offset, length]
      properties:
        source: {$ref: "#/components/schemas/ID"}
        source_offset: {type: integer, format: int64}
        offset: {type: integer, format: int64}
        length: {type: integer, format: int64}
    Publish:
      x-mount-only: true
      type: object
      required: [draft]
      properties:
        draft: {$ref: "#/components/schemas/ID"}
        discard: {type: boolean, description: delete the draft and leave the file unchanged}
        min_size: {type: integer, format: int64, description: extend the file to at least this size}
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
    Renamed:
      type: object
      description: What the new name leads to, and the one or two directories, as read after the rename. Any of them may be missing.
      properties: {attr: {$ref: "#/components/schemas/Inode"}, dirs: {type: array, items: {$ref: "#/components/schemas/Inode"}}}
    RenameRequest:
      type: object
      required: [name, new_dir, new_name]
      properties:
        name: {$ref: "#/components/schemas/Name"}
        new_dir: {$ref: "#/components/schemas/ID"}
        new_name: {$ref: "#/components/schemas/Name"}
        no_replace: {type: boolean}
        exchange: {type: boolean}
    WhiteoutRequest:
      type: object
      required: [name, new_dir, new_name]
      properties:
        name: {$ref: "#/components/schemas/Name"}
        new_dir: {$ref: "#/components/schemas/ID"}
        new_name: {$ref: "#/components/schemas/Name"}
        no_replace: {type: boolean}
        exchange: {type: boolean, description: must be false}
        uid: {type: integer, description: the whiteout's owner}
        gid: {type: integer, description: the whiteout's group}
    Lock:
      x-mount-only: true
      type: object
      required: [class, owner, first, last]
      additionalProperties: false
      properties:
        class: {type: string, enum: [posix, flock, marker, database]}
        session: {type: string, description: "in responses, the lock's session if it is the caller's"}
        owner: {type: string, description: a 64-bit number that the client chooses}
        exclusive: {type: boolean}
        first: {type: integer, format: int64, description: first byte}
        last: {type: integer, format: int64, description: "last byte; 9223372036854775807 means the end of the file, as for every flock"}
        pid: {type: integer}
    LockRequest:
      x-mount-only: true
      type: object
      required: [class, owner]
      additionalProperties: false
      properties:
        class: {type: string, enum: [posix, flock, marker, database]}
        owner: {type: string, description: a 64-bit number that the client chooses}
        exclusive: {type: boolean}
        first: {type: integer, format: int64, description: first byte; default 0}
        last: {type: integer, format: int64, description: "last byte; default the end of the file, as for every flock"}
        pid: {type: integer}
        wait_ms: {type: integer, description: only for /wait}
    LockAnswer:
      x-mount-only: true
      type: object
      required: [granted]
      additionalProperties: false
      properties: {granted: {type: boolean}, conflict: {$ref: "#/components/schemas/Lock"}}
    Lease:
      x-mount-only: true
      type: object
      required: [lease_ms]
      additionalProperties: false
      properties: {lease_ms: {type: integer}}
    LockRecalls:
      type: object
      additionalProperties: false
      properties: {markers: {type: array, items: {type: integer}, description: the `pid` of each}}
    AccessedRequest:
      x-mount-only: true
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
      x-mount-only: true
      type: object
      required: [session]
      properties:
        session: {type: string}
        inodes: {type: array, items: {$ref: "#/components/schemas/ID"}}
        tickets: {type: object, additionalProperties: {$ref: "#/components/schemas/Ticket"}, description: by inode number}
    ReserveRequest:
      x-mount-only: true
      type: object
      properties:
        least: {type: integer, format: int64, description: "minimum total bytes, including those already reserved"}
        most: {type: integer, format: int64, description: bytes to grant if there is plenty of space}
        least_files: {type: integer, format: int64, description: "as least, for files and directories"}
        most_files: {type: integer, format: int64, description: "as most, for files and directories"}
    Reservation:
      x-mount-only: true
      type: object
      required: [bytes]
      additionalProperties: false
      properties:
        bytes: {type: integer, format: int64, description: less than least means refused; the previous reservation is kept}
        quota: {type: boolean, description: "on refusal: the quota is the limit, not the disks"}
        contested: {type: boolean, description: "on refusal: other reservations hold the space, and some may be released"}
        files: {type: integer, format: int64, description: "as bytes, for files and directories"}
        recalling: {type: boolean, description: "on refusal: it ends once other clients have returned their spare, or their grants have lapsed"}
        anywhere: {type: boolean, description: "it is a grant, which writes through any node spend"}
        granted: {type: boolean, description: "it is a grant, even if the disks are low and anywhere is false"}
        versioned: {type: boolean, description: overwrites use it up too}
    Usage:
      type: object
      required: [total_bytes, free_bytes, total_inodes, free_inodes]
      additionalProperties: false
      properties:
        total_bytes: {type: integer}
        free_bytes: {type: integer}
        total_inodes: {type: integer}
        free_inodes: {type: integer}
        quota: {type: boolean, description: "with inode: its bucket's quota leaves less space than the disks do"}
    Cluster:
      type: object
      required: [node, version, started, ready, usage, partitions, cluster, epoch, old, settings, nodes, progress]
      additionalProperties: false
      properties:
        node: {type: string, description: the responding node}
        labels: {$ref: "#/components/schemas/LabelProgress"}
        upgrade: {$ref: "#/components/schemas/Upgrade"}
        mirrors: {type: array, items: {$ref: "#/components/schemas/Mirror"}}
        faults: {type: array, items: {$ref: "#/components/schemas/Fault"}}
        budget: {$ref: "#/components/schemas/SiteBudget"}
        unmirrored: {type: array, items: {$ref: "#/components/schemas/UnmirroredBucket"}}
        outbound: {$ref: "#/components/schemas/SiteOutbound"}
        disk_warning: {type: string, description: "for a lone node with several disks, the risk and what to do"}
        quota_evaders: {type: integer, description: "how many users and providers can create buckets without a quota, if some bucket has one"}
        time: {type: string, format: date-time, description: "the node's trusted time; absent while it doubts the date"}
        clock_warnings: {type: array, items: {type: string}, description: "why the node doubts the date, and which nodes' clocks are off"}
        failing_jobs: {type: array, items: {type: string}, description: background jobs that keep failing on some node}
        paused_jobs: {type: array, items: {type: string}}
        failing_schedules: {type: array, items: {$ref: "#/components/schemas/ScheduleFailure"}}
        version: {type: string}
        started: {type: string, format: date-time}
        ready: {type: boolean}
        usage: {$ref: "#/components/schemas/Usage"}
        cluster: {type: string, description: the cluster's id}
        epoch: {type: integer, description: increases with every change to the cluster map}
        old: {type: boolean, description: "the control group did not respond, so the cluster is shown as the node last saw it"}
        settings: {$ref: "#/components/schemas/Settings"}
        progress: {$ref: "#/components/schemas/Progress"}
        tolerance:
          type: object
          description: "how many more nodes may fail now: `failures` while all data stays readable, `write_failures` while all buckets stay writable, `losses` while a copy remains for a recovery; `read_limit` and `write_limit` name the weakest partition or scheme. `zone_failures`, `zone_write_failures` and `zone_limit` say the same of whole zones, and `zones` counts them; the nodes that name no zone are one"
          required: [failures, losses]
          additionalProperties: false
          properties: {failures: {type: integer}, losses: {type: integer}, write_failures: {type: integer}, read_limit: {type: string}, write_limit: {type: string},
            zones: {type: integer}, zone_failures: {type: integer}, zone_write_failures: {type: integer}, zone_limit: {type: string}}
        health:
          type: object
          description: "whether the nodes, the metadata and the chunks work: `state` is good, degraded or unavailable, and `problems` has the worst first"
          required: [state]
          additionalProperties: false
          properties: {state: {type: string}, problems: {type: array, items: {type: string}}}
        outage:
          type: object
          description: counts of the partitions and chunk groups that cannot serve now; absent if all can
          additionalProperties: false
          properties: {no_majority: {type: integer}, full_partitions: {type: integer}, unreadable_groups: {type: integer}, unwritable_groups: {type: integer}}
        disks: {type: array, description: the data disks of the nodes that responded, items: {$ref: "#/components/schemas/Disk"}}
        nodes: {type: array, items: {$ref: "#/components/schemas/ClusterNode"}}
        partitions:
          type: array
          description: the partitions on this node
          items:
            type: object
            required: [id, term, applied, durable]
            additionalProperties: false
            properties: {id: {type: integer}, leader: {type: string}, term: {type: integer}, applied: {type: integer}, durable: {type: integer}}
    Upgrade:
      type: object
      required: [state, release, nodes]
      additionalProperties: false
      properties:
        state:
          type: string
          enum: [pending, mixed, held, finishing, finished]
          description: >-
            `pending`: all nodes run the new version, and it finishes by itself. `mixed`: a node runs an older version. `held`: it does not
            finish by itself. `finishing`: it completes once every node responds. `finished`: the cluster uses the new formats. If several
            apply, the last of them is reported.
        release: {type: string, description: the version of the responding node}
        protocol: {type: integer, description: the peer protocol version that the cluster uses}
        return_to: {type: string, description: the release to which every node can still return; absent if there is none}
        finishes_in_ns: {type: integer, format: int64, description: "while pending, the running time that is left; absent if it is due or a node does not respond"}
        nodes: {type: array, items: {$ref: "#/components/schemas/UpgradeNode"}}
    UpgradeNode:
      type: object
      required: [id, release, protocol, reachable, can_return]
      additionalProperties: false
      properties:
        id: {type: string}
        release: {type: string, description: its version}
        protocol: {type: integer, description: the newest peer protocol version that it supports}
        reachable: {type: boolean}
        error: {type: string, description: why it is not reachable}
        ran_ns: {type: integer, format: int64, description: for how long it has run the new version while the upgrade is open}
        held: {type: boolean, description: the program that embeds it holds the upgrade}
        can_return: {type: boolean}
    Disk:
      type: object
      required: [id, path, state, total_bytes, free_bytes]
      additionalProperties: false
      properties:
        node: {type: string}
        id: {type: string}
        path: {type: string}
        state: {type: string, enum: [ok, draining, failed, missing, unused]}
        problem: {type: string, description: "what is wrong, and what to do"}
        total_bytes: {type: integer, description: 0 if unknown}
        free_bytes: {type: integer}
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
        zone: {type: string, description: its failure domain}
        weight: {type: integer, description: its relative share of the data; the default is 100}
        incarnation: {type: string, description: identifies the current run of its process}
        min_protocol: {type: integer, description: the oldest peer protocol version that it supports}
        max_protocol: {type: integer}
        replicas: {type: integer, description: partition replicas; a control group replica counts only if it votes}
        planned_replicas: {type: integer}
        groups: {type: integer, description: chunk groups assigned to it}
        planned_groups: {type: integer}
        empty: {type: boolean, description: it can be removed}
        note: {type: string, description: "what blocks the requested operation, and what to do"}
        reachable: {type: boolean, description: it responded to this request; the fields below come from that response}
        error: {type: string, description: why it is not reachable}
        ready: {type: boolean}
        full: {type: boolean, description: "its disk has only the reserve left, so it accepts no new data"}
        certificate: {$ref: "#/components/schemas/CertificateExpiry"}
        problem: {type: string, description: "what is wrong with its metadata store, its log or a replica, and what to do"}
        stalled_replicas: {type: integer, description: "its replicas in force that are closed, have stopped or stay behind"}
        metadata:
          type: object
          description: "its metadata store, if there is something to report: `state` is damaged or rebuilding, and `stuck` means that the node cannot heal by itself"
          additionalProperties: false
          properties: {state: {type: string}, problem: {type: string}, stuck: {type: boolean}, rebuilds: {type: integer}}
        failed_disks: {type: integer, description: data disks that have failed or are missing}
        version: {type: string}
        started: {type: string, format: date-time}
        usage: {$ref: "#/components/schemas/Usage"}
        stored:
          type: object
          description: "its own `chunk_bytes` and `metadata_bytes`, if known; `usage` covers whole disks"
          required: [chunk_bytes, metadata_bytes]
          additionalProperties: false
          properties:
            chunk_bytes: {type: integer}
            metadata_bytes: {type: integer}
        leads: {type: integer, description: partitions that it leads}
        chunks: {$ref: "#/components/schemas/Chunks"}
    Chunks:
      type: object
      description: the state of the chunks assigned to a node; counts are since it started
      required: [under_replicated, corrupt, repaired, repaired_bytes, failed, lost, dropped, waiting, bytes_to_go, moving_groups, moves_left, compared]
      additionalProperties: false
      properties:
        under_replicated: {type: integer, description: "live chunks missing at its last comparison, minus those fetched since"}
        corrupt: {type: integer, description: copies and shards found damaged}
        repaired: {type: integer, description: "chunks fetched from other nodes, for repairs and moves"}
        repaired_bytes: {type: integer}
        failed: {type: integer, description: repairs that failed repeatedly; later comparisons retry them}
        lost: {type: integer, description: live chunks with no intact copy on any node}
        dropped: {type: integer, description: files of chunks that moved away}
        waiting: {type: integer, description: "copies known to be missing or damaged, here or on unreachable nodes, and not yet repaired"}
        bytes_to_go: {type: integer, description: "bytes that it is missing, plus an estimate of those yet to move to it"}
        moving_groups: {type: integer, description: chunk groups that are moving in the cluster}
        moves_left: {type: integer, description: group slots that are not in their planned location}
        compared: {type: integer, description: "when its files were last compared with the owners' lists, Unix seconds; 0: not yet"}
        scrubbed: {type: integer, description: "when all its chunk files were last verified, Unix seconds; 0: never"}
        scrubbing: {type: integer, description: "progress of the current scrub, 1 to 99 percent; 0: none is running"}
        rate: {type: integer, description: "bytes per second that it may now fetch for repairs, and separately for moves"}
        speed: {type: integer, description: bytes per second that it has lately fetched}
        verified_since: {type: integer, description: "Unix time after which each of its chunks was verified or written; 0 if unknown"}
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
          description: chunk groups, by the number of copies or shards of a chunk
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
        applied: {type: integer, description: the leader's applied index}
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
        good: {type: integer, description: replicas in force on reachable nodes}
        wanted: {type: integer}
        settled: {type: boolean, description: the replicas match the plan}
    Progress:
      type: object
      required: [done, planned, partitions, partitions_left, under_replicated, leaderless, groups, groups_left, short_groups, bytes_to_go, short_chunks, lost_chunks, reports_to_go]
      additionalProperties: false
      properties:
        done: {type: boolean, description: nothing is left to move}
        planned: {type: boolean, description: "false: placement is about to be planned again"}
        partitions: {type: integer}
        partitions_left: {type: integer}
        under_replicated: {type: integer, description: number of under-replicated partitions}
        leaderless: {type: integer, description: number of partitions without a leader}
        groups: {type: integer, description: chunk groups}
        groups_left: {type: integer}
        short_groups: {type: integer, description: chunk groups that lack a replica node}
        bytes_to_go: {type: integer, description: "chunk bytes left to copy, on the nodes that responded"}
        short_chunks: {type: integer, description: chunks missing from one of their nodes}
        lost_chunks: {type: integer, description: chunks with no intact copy}
        reports_to_go: {type: integer, description: pending reports of missing or damaged copies}
        speed: {type: integer, description: bytes per second that repairs and moves have lately fetched}
        seconds_left: {type: integer, description: "an estimate for `bytes_to_go`; absent if unknown"}
        adding: {type: integer, description: new partitions that take no data yet}
        suggested_partitions: {type: integer, description: "a number of data partitions that suits the nodes, if they have outgrown the present one"}
        recount: {$ref: "#/components/schemas/Recount"}
    Recount:
      type: object
      description: Present from a recovery until all link counts and chunk references have been raised. No space is freed meanwhile.
      required: [raised, waits_for_upgrade]
      additionalProperties: false
      properties:
        raised: {type: integer, description: counts raised so far}
        waits_for_upgrade: {type: boolean, description: always false}
        directories_unchecked: {type: boolean, description: a directory that was being moved may still have two names for the same files}
    Settings:
      type: object
      required: [rf, voters, gone_after, moves, moves_per_node, group_moves, groups_per_node, hold, repair_rate, rewrite_rate]
      additionalProperties: false
      properties: &settings
        rf: {type: integer, description: "replicas of each partition; fewer while there are fewer nodes"}
        voters: {type: integer, description: voting nodes in the control group}
        gone_after: {type: string, description: "how long a node may be unreachable before others take over its data, such as 10m0s"}
        moves: {type: integer, description: concurrent partition moves}
        moves_per_node: {type: integer}
        group_moves: {type: integer, description: concurrent chunk group moves}
        groups_per_node: {type: integer}
        hold: {type: boolean, description: "pauses garbage collection, so no chunk data is deleted; recovery sets it"}
        repair_rate: {type: integer, description: "bytes per second that each node repairs, and separately receives in moves; 0: it follows the clients' load"}
        rewrite_rate: {type: integer, description: "bytes per second that each node rewrites, for mostly unused chunks and changed storage schemes; 0: the node's own rate"}
        scheme: {type: string, description: "the storage scheme of a new bucket whose creator names none, such as replicated:3 or rs:4+2"}
    SettingsChange: {type: object, additionalProperties: false, properties: *settings}
    Growth: {type: object, required: [partitions], additionalProperties: false, properties: {partitions: {type: integer, minimum: 1, description: the new number of data partitions}}}
    NodeChange: {type: object, additionalProperties: false, properties: {weight: {type: integer, minimum: 0}, zone: {type: string}}}
    LeadershipTransfer:
      type: object
      additionalProperties: false
      properties:
        node: {type: string, description: the new leader; default any other eligible node}
        keep: {type: string, description: "time until the leadership returns, such as 10m or 90s, up to 24h; default 10m"}
    Leadership:
      type: object
      required: [partition, leader]
      additionalProperties: false
      properties:
        partition: {type: integer}
        leader: {type: string, description: the node that leads it}
    Jobs:
      type: object
      required: [jobs]
      additionalProperties: false
      properties:
        jobs: {type: array, items: {$ref: "#/components/schemas/Job"}}
        problems: {type: array, items: {type: string}, description: "nodes that did not report, or did not confirm a change"}
    Job:
      type: object
      required: [name, summary, status]
      additionalProperties: false
      properties:
        name: {type: string}
        summary: {type: string}
        unit: {type: string, description: what the backlog counts; absent if the job has no queue}
        required: {type: string, description: why the job cannot be paused}
        paused_since: {type: string, format: date-time}
        status: {$ref: "#/components/schemas/JobStatus"}
        nodes: {type: array, items: {$ref: "#/components/schemas/JobStatus"}}
    JobStatus:
      type: object
      description: >-
        How a job has fared on a node since that started. As a job's `status` it sums up the nodes, with their worst state, the oldest
        last success of those that are not in standby, and the node of the last error.
      required: [state, backlog, runs, failures, seconds]
      additionalProperties: false
      properties:
        node: {type: string}
        state: {type: string, enum: [standby, idle, paused, running, blocked, retrying, failing]}
        reason: {type: string, description: why it is blocked}
        backlog: {type: integer, description: a long queue is counted only in part}
        last_success: {type: string, format: date-time}
        last_error: {type: string, description: it stays after a success}
        last_error_at: {type: string, format: date-time}
        failing_since: {type: string, format: date-time}
        running_since: {type: string, format: date-time}
        next_run: {type: string, format: date-time, description: at the latest}
        runs: {type: integer}
        failures: {type: integer}
        seconds: {type: number, description: "that the runs took, with their waits"}
        request: {type: string, enum: [pending, done, failed], description: the outcome of the latest requested run; absent if that found no work}
        request_error: {type: string}
    ClusterClients:
      type: object
      required: [clients]
      additionalProperties: false
      properties:
        clients:
          type: array
          items:
            type: object
            required: [id, directories, active, lease, locked_files]
            additionalProperties: false
            properties:
              id: {type: string}
              user: {type: string}
              address: {type: string}
              directories: {type: integer, description: delegated to it}
              active: {type: boolean, description: it may be using its delegations}
              lease: {type: string, enum: [none, active, lapsed, ending], description: "lapsed: the client is silent, and its session ends if its locks are wanted"}
              locked_files: {type: integer}
              kept_files: {type: integer, description: "files that it had open when it fell silent, which outlast their removal for a day"}
        problems: {type: array, items: {type: string}, description: nodes and partitions that did not respond}
    Eviction:
      type: object
      required: [delegations, lease]
      additionalProperties: false
      properties:
        delegations: {type: boolean}
        lease: {type: boolean}
        kept_files: {type: boolean}
        problems: {type: array, items: {type: string}, description: nodes that did not respond}
    CheckStatus:
      type: object
      required: [id, node, headers, started, seconds, pass, stage, done, total]
      additionalProperties: false
      properties:
        id: {type: string}
        node: {type: string, description: the node that began the check}
        headers: {type: boolean, description: all headers were requested}
        started: {type: string, format: date-time}
        ended: {type: string, format: date-time, description: "absent while it runs; otherwise it has `result` or `error`"}
        seconds: {type: number, description: "from its start until now, or until its end"}
        pass: {type: integer, description: "1 to 3: a pass that finds a problem is repeated"}
        stage: {type: string, description: "a part of the pass, in wording that may change"}
        done: {type: integer, description: "partitions of the stage, or nodes if it is `directories`"}
        total: {type: integer}
        result: {$ref: "#/components/schemas/CheckResult"}
        error: {type: string, description: why the check could not be completed}
        error_kind: {type: string}
    CheckResult:
      type: object
      required: [node, ok, inodes, dentries, extents, chunks, open, garbage, findings]
      additionalProperties: false
      properties:
        node: {type: string}
        ok: {type: boolean, description: "there are no findings other than `stray-data`, which needs no action"}
        inodes: {type: integer}
        dentries: {type: integer}
        extents: {type: integer}
        chunks: {type: integer}
        all_headers: {type: boolean, description: "the header of every copy and shard was compared with its record, on the nodes that responded; absent otherwise"}
        names_only: {type: integer, minimum: 1, description: "chunks whose headers were not read, so that only their file names were compared"}
        open: {type: integer, description: changes in progress; not an error}
        garbage: {type: integer, description: items waiting to be reclaimed; not an error}
        replicas: {type: integer, description: replicas of partitions that were compared}
        uncompared: {type: array, items: {type: string}, description: always empty}
        damaged: {type: array, items: {type: string}, description: "up to 1,000 files that have lost data, as BUCKET/KEY if that is known; without those that only snapshots have"}
        truncated: {type: boolean, description: there are more problems than the findings list}
        findings: {type: array, description: "one for each kind, most severe first", items: {$ref: "#/components/schemas/Finding"}}
    Finding:
      type: object
      required: [kind, meaning, advice, problems]
      additionalProperties: false
      properties:
        kind: {$ref: "#/components/schemas/FindingKind"}
        meaning: {type: string, description: "the effect on the data, in plain text"}
        advice: {type: string, description: "what to do, in plain text"}
        problems: {type: array, items: {type: string}, minItems: 1, description: "up to 1000 occurrences, in plain text whose wording may change"}
        truncated: {type: boolean, description: there are more problems of this kind}
        unlisted: {type: integer, minimum: 1, description: how many more the last pass found}
    FindingKind:
      type: string
      description: |
        Stable values for programs; later versions may add more. `missing-data`: a chunk is recorded but its file is not on disk
        or has the wrong header.
        `references`: a chunk's reference count is wrong. `names`: names, inodes, types and link counts are inconsistent. `stray-data`: a
        chunk file is on disk but not recorded. `not-checked`: a node did not respond, so its data was not checked. `locks`: the locks on a
        file are inconsistent. `usage`: a bucket's recorded usage is wrong. `snapshots`: the records kept for snapshots are inconsistent.
        `replicas`: the replicas of a partition differ.
      enum: [missing-data, references, names, stray-data, not-checked, locks, usage, snapshots, replicas]
    CertificateExpiry:
      type: object
      required: [expires]
      additionalProperties: false
      properties:
        expires: {type: string, format: date-time, description: when the node's TLS certificate expires}
        authority_expires: {type: string, format: date-time, description: the earliest expiry among those of its authorities that the node has}
    Health: {type: object, required: [status], additionalProperties: false, properties: {status: {type: string}, certificate: {$ref: "#/components/schemas/CertificateExpiry"}, metadata: {type: string, description: "damaged or rebuilding, unless this node's metadata store is sound"}, clock_doubt: {type: string, description: why this node doubts the date}, failed_disks: {type: integer, description: data disks that have failed or are missing}, faults: {type: string, description: faulty nodes and links elsewhere in the cluster}, failing_jobs: {type: integer, description: background jobs that keep failing on this node}, failing_mirrors: {type: integer, description: mirrors whose latest attempt has failed}}}
