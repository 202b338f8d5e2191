package search

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file has the rules of "History" in docs/operate/mirror.md.

// inheritVersioning tells the model of the versioning that a promoted site may have got from its source.
func (s *site) inheritVersioning(source *site) {
	if !s.has(mirrorHistory) {
		return
	}
	if source.mayKeep.Load() {
		s.mayKeep.Store(true)
	}
	if source.suspended.Load() {
		s.suspended.Store(true)
		s.versioned.Store(false)
	}
}

// carriesHistory reports whether every point has history. One that began before the end of an upgrade does not.
func (w *world) carriesHistory() bool { return w.has(mirrorHistory) && !w.has(upgrades) }

// readHistory describes the versions and delete markers of each file of an arena, the latest first.
func (s *site) readHistory(a *arena) (history map[string][]string, ok bool) {
	ok = s.persist("reading the history of "+a.prefix, func() error {
		history = map[string][]string{}
		versions, err := s.listVersions(bucket, a.prefix)
		for _, v := range versions {
			key, found := string(v.Object.Key), fetched{}
			if err != nil || strings.HasSuffix(key, "/") {
				continue
			}
			if !v.Marker {
				found, err = s.readVersion(bucket, key, v.ID)
			}
			history[key] = append(history[key], describeVersion(v, found.data))
		}
		return err
	})
	return history, ok
}

func describeVersion(v api.Version, data string) string {
	return fmt.Sprintf("%s marker %t %s", v.ID, v.Marker, model.Describe(data))
}

// checkHistory checks that a target has all versions of its source, in their order. It may have more.
func (w *world) checkHistory(a *arena, source, target *site) {
	if !w.carriesHistory() {
		return
	}
	want, wasRead := source.readHistory(a)
	found, wasCopied := target.readHistory(a)
	for key, versions := range want {
		shared := slices.DeleteFunc(slices.Clone(found[key]), func(v string) bool { return !slices.Contains(versions, v) })
		if wasRead && wasCopied && !slices.Equal(shared, versions) {
			w.failf("a target lacks history that its source has", "%s has\n\t%s\nat site %s, and\n\t%s\nat site %s", key,
				strings.Join(versions, "\n\t"), source.name, strings.Join(found[key], "\n\t"), target.name)
		}
	}
}
