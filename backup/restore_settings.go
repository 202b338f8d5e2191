package backup

import (
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
)

// settingsAt returns the settings of a saved bucket that a restore must write at a stage.
func settingsAt(stage bucketsettings.Stage, was api.Bucket) []bucketsettings.Setting {
	saved := bucketsettings.Described(was)
	return slices.DeleteFunc(bucketsettings.All(), func(s bucketsettings.Setting) bool {
		d := s.Compare(bucketsettings.Bucket{}, saved)
		return s.About().Restore != stage || d.Old == d.New
	})
}

// withoutDeletingSettings returns the attributes of a bucket's root without the settings that delete.
// They may be why the restore is needed.
func (t *restoring) withoutDeletingSettings(xattrs map[string][]byte) map[string][]byte {
	xattrs = maps.Clone(xattrs)
	for _, s := range bucketsettings.All() {
		about := s.About()
		if about.Effects&bucketsettings.Deletes == 0 || xattrs[about.Attribute] == nil {
			continue
		}
		delete(xattrs, about.Attribute)
		if !t.o.Configures {
			t.note("", "its "+about.Title+", which could delete the restored objects: set them again if you want them")
		}
	}
	return xattrs
}

// withoutPublicAccess changes the attributes of a bucket's root as Options.Private asks.
func (t *restoring) withoutPublicAccess(xattrs map[string][]byte) map[string][]byte {
	if !t.o.Private {
		return xattrs
	}
	if rest := bucketsettings.WithoutEveryone(string(xattrs[policy.Attribute])); rest != "" {
		xattrs[policy.Attribute] = []byte(rest)
	} else {
		delete(xattrs, policy.Attribute)
	}
	return xattrs
}
