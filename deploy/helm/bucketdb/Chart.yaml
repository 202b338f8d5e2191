apiVersion: v2
name: bucketdb
description: A distributed object store that is also a filesystem
type: application
version: 0.5.0
appVersion: "0.5.0"
home: https://github.com/skshohagmiah/bucketdb
