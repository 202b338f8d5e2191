apiVersion: v2
name: bucketdb
description: A distributed object store that is also a filesystem
type: application
version: 0.6.0
appVersion: "0.6.0"
home: https://github.com/skshohagmiah/bucketdb
