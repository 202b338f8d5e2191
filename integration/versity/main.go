// Command versity runs the public suite of S3 cases that ships with versitygw against a server. It writes a line for each
// case: its name, and after a tab what was wrong, if anything was.
//
// It is a module of its own, so that nothing of what the suite needs gets into BucketDB's. TestEcosystemVersity runs it.
package main

import (
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/versity/versitygw/tests/integration"
)

// alone are the cases that look at all buckets there are. They come first: others that fail leave theirs behind.
var alone = regexp.MustCompile(`^(ListBuckets_|IAM_ListBuckets)`)

func main() {
	endpoint := flag.String("endpoint", "http://127.0.0.1:9000", "the server's `URL`")
	access := flag.String("access", "", "the access `key`; its secret is in AWS_SECRET_ACCESS_KEY")
	only := flag.String("only", "", "run the cases whose names match this regular `expression`")
	skip := flag.String("skip", "^$", "and leave out those that match this one")
	atOnce := flag.Int("parallel", 16, "how many cases run at a time")
	flag.Parse()
	wanted, unwanted := regexp.MustCompile(*only), regexp.MustCompile(*skip)

	out := os.Stdout
	silent, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		log.Fatal(err)
	}
	os.Stdout = silent // the suite writes there as well, in colours
	conf := integration.NewS3Conf(integration.WithEndpoint(*endpoint), integration.WithAccess(*access), integration.WithRegion("us-east-1"),
		integration.WithVersioningEnabled()) // it empties buckets of their versions, too
	cases := integration.GetIntTests()
	run := func(name string) {
		wrong := ""
		if err := try(cases[name], conf); err != nil {
			wrong = "\t" + strings.Join(strings.Fields(err.Error()), " ")
		}
		fmt.Fprintln(out, name+wrong)
	}

	var rest []string
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		switch {
		case !wanted.MatchString(name) || unwanted.MatchString(name):
		case alone.MatchString(name):
			run(name)
		default:
			rest = append(rest, name)
		}
	}
	var running sync.WaitGroup
	free := make(chan struct{}, *atOnce)
	for _, name := range rest {
		free <- struct{}{}
		running.Go(func() { run(name); <-free })
	}
	running.Wait()
}

// try runs a case. Some read what an answer lacks, and panic.
func try(f integration.IntTest, conf *integration.S3Conf) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return f(conf)
}
