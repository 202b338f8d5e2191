package server

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestOnlyOwnersUseThePolicyRoute(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		b, err := f.client.CreateBucket(t.Context(), "box", "admin")
		check(t, err)
		owner, writer := f.user("ana"), f.user("ben")
		f.grant("ana", "box", "owner")
		f.grant("ben", "box", "write")
		const path = "/buckets/box/policy"
		everything := func(effect string) string {
			return `{"Statement":[{"Effect":"` + effect + `","Principal":"*","Action":"s3:*","Resource":["arn:aws:s3:::box","arn:aws:s3:::box/*"]}]}`
		}

		f.want(204, "PUT", path, everything("Allow"), as(owner))
		for _, method := range []string{"GET", "PUT", "DELETE"} {
			f.want(403, method, path, map[string]string{"PUT": everything("Deny")}[method], as(writer))
		}

		// A policy binds at once, but cannot lock its owner out.
		f.want(204, "PUT", path, everything("Deny"), as(owner))
		f.want(403, "GET", "/buckets/box/objects", "", as(owner))
		f.want(200, "GET", path, "", as(owner))
		f.want(204, "DELETE", path, "", as(owner))
		f.want(200, "GET", "/buckets/box/objects", "", as(owner))

		const block = `<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy></PublicAccessBlockConfiguration>`
		check(t, f.client.SetXattr(t.Context(), object.InodeID(b.Root), policy.BlockAttribute, []byte(block), false, false))
		f.want(403, "PUT", path, everything("Allow"), as(owner))
		f.want(404, "GET", path, "", as(owner))
	})
}
