//go:build !linux

package peeruser

import (
	"errors"
	"net"
	"net/netip"
)

var errUnsupported = errors.New("this operating system does not report the user of a connection")

func ownerOf(_, _ netip.AddrPort) (uid int, _ error) { return 0, errUnsupported }

func checkConnected(net.Conn) error { return errUnsupported }
