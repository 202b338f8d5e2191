package bucketsettings

import (
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

func rowsWith(matches func(Facts) bool) []Setting {
	return slices.DeleteFunc(All(), func(s Setting) bool { return !matches(s.About()) })
}

// A setting shows in a type of the API or the configuration.
func TestEverySettingHasARow(t *testing.T) {
	for typ, notSettings := range map[reflect.Type][]string{
		reflect.TypeFor[Bucket]():           nil,
		reflect.TypeFor[api.BucketChange](): nil,
		reflect.TypeFor[api.NewBucket]():    {"name"},
		reflect.TypeFor[api.Bucket]():       {"name", "root", "created", "rewriting", "usage", "unfinished"},
	} {
		for field := range typ.Fields() {
			name := jsonName(field)
			if rows := rowsWith(func(f Facts) bool { return f.Name == name || f.PatchField == name }); len(rows) != 1 && !slices.Contains(notSettings, name) {
				t.Errorf("%v.%s has %d rows", typ, field.Name, len(rows))
			}
		}
	}
}

// S3 keeps its settings in attributes, of which no type of the REST API knows.
func TestEveryAttributeHasARow(t *testing.T) {
	notSettings := []string{"s3", "explicit-owner", "cloning", "origin"}
	attribute, found := regexp.MustCompile(`"(trusted\.bucketdb\.([\w-]+))"`), 0
	for _, dir := range []string{"internal", "replication", "server", "storage"} {
		err := filepath.WalkDir("../../"+dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.Contains(path, "test/") {
				return err
			}
			source, err := os.ReadFile(path)
			for _, m := range attribute.FindAllStringSubmatch(string(source), -1) {
				found++
				if len(rowsWith(func(f Facts) bool { return f.Attribute == m[1] })) != 1 && !slices.Contains(notSettings, m[2]) {
					t.Errorf("%s has the attribute %s: give it a row, or list it here if it is no setting of a bucket", path, m[1])
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if found == 0 {
		t.Error("the source has no attributes")
	}
}

func TestEachPatchFieldSelectsItsRow(t *testing.T) {
	for field := range reflect.TypeFor[api.BucketChange]().Fields() {
		var in api.BucketChange
		reflect.ValueOf(&in).Elem().FieldByIndex(field.Index).Set(reflect.New(field.Type.Elem()))
		for _, s := range All() {
			if got := s.InPatch(in); got != (s.About().PatchField == jsonName(field)) {
				t.Errorf("a request with %s changes %s: %v", field.Name, s.About().Name, got)
			}
		}
	}
}

func TestRowsDecideWhatACopyDoes(t *testing.T) {
	for _, s := range All() {
		switch f := s.About(); {
		case f.Title == "" || f.Takeover == 0 || f.Restore == 0:
			t.Errorf("%s lacks its title, its takeover or its stage in a restore", f.Name)
		case f.Effects&Deletes != 0 && (f.Takeover == TakeTheirs || f.Restore != Never || f.Cloned):
			t.Errorf("%s could delete the data of a copy", f.Name)
		case f.Effects&Admits != 0 && f.Cloned:
			t.Errorf("%s would admit the users of its source to a clone", f.Name)
		}
	}
}

func TestRowsWithPartsKeepThem(t *testing.T) {
	for _, s := range All() {
		r := reflect.ValueOf(s).Elem()
		kind := r.FieldByName("field").Type().Out(0).Elem().Kind()
		if kind != reflect.String && kind != reflect.Bool && r.FieldByName("keep").IsNil() {
			t.Errorf("a file that names one part of %s would remove the others", s.About().Name)
		}
	}
}

func TestCommandsParseTheirWords(t *testing.T) {
	for _, s := range rowsWith(func(f Facts) bool { return f.Command != nil }) {
		shown := map[string]bool{}
		for word := range strings.SplitSeq(s.About().Command.Words, "|") {
			var b Bucket
			if err := s.Parse(&b, word); err != nil || shown[s.Format(b)] {
				t.Errorf("%s %s is %q, like an earlier word, or fails: %v", s.About().Name, word, s.Format(b), err)
			}
			shown[s.Format(b)] = true
		}
	}
}
