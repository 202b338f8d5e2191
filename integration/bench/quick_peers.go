package main

import (
	"fmt"
	"slices"
	"strings"
)

// measurePeers fills the columns of the other systems that are installed: the S3 lines, and the
// mount lines for SeaweedFS. Each system runs alone.
func (c *comparison) measurePeers() error {
	s3Lines := slices.DeleteFunc(slices.Clone(c.objectLines), func(l line) bool { return !strings.HasPrefix(l.name, s3API+":") })
	if err := c.measurePeer(minIO, peerMinIO, s3Lines, nil); err != nil {
		return err
	}
	return c.measurePeer(seaweedFS, peerSeaweedFS, s3Lines, c.mountLines)
}

func (c *comparison) measurePeer(p peer, who role, s3Lines, mountLines []line) error {
	if len(s3Lines)+len(mountLines) == 0 {
		return nil
	}
	program, err := p.find()
	if err != nil {
		c.notes = append(c.notes, err.Error())
		return nil
	}
	server, err := c.startPeer(p, program)
	if err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	defer server.stop()
	c.notes = append(c.notes, fmt.Sprintf("%s is one node, and %s.", p.name, p.durable))
	if len(mountLines) > 0 {
		if err := c.measureWeedMount(program, server); err != nil {
			return err
		}
	}
	if len(s3Lines) == 0 {
		return nil
	}
	if err := c.names(&server.frontend); err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	c.phase(p.name + ": start and fill")
	return c.measureLines(p.name, s3Lines, []*target{{role: who, apis: map[string]*frontend{s3API: &server.frontend}}})
}
