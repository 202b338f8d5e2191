package main

import (
	"context"
	"net"

	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/s3"
)

// listenS3 takes the port of the S3 gateway; nil: there is to be none.
func (s *serverFlags) listenS3(ctx context.Context) (net.Listener, error) {
	if s.s3 == "" {
		return nil, nil
	}
	local, err := server.OnLoopback(s.s3)
	if err == nil && !local && s.root != nil {
		err = auth.CheckGuessable(*s.root)
	}
	if err != nil {
		return nil, err
	}
	return listen(ctx, s.s3, "-s3")
}

// serveS3 serves the gateway, where there is one, until the server's end.
func (s *serverFlags) serveS3(ln net.Listener, srv *server.Server) error {
	return s3.New(srv, s3.Options{Domains: s.s3Domains}).Serve(ln)
}

// reachable reports whether other machines reach a door that asks for credentials.
func (s *serverFlags) reachable() bool {
	for _, address := range []string{s.api, s.s3} {
		if address == "" {
			continue
		}
		if local, err := server.OnLoopback(address); err != nil || !local {
			return true
		}
	}
	return false
}
