// Package examplenode gives the examples of the Go reference a real node to talk to.
//
// The node runs in another process. If the examples of package api imported it, every go test and
// go vet of that package would compile the whole server a second time, against api's test files.
package examplenode

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"sync"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// Start serves a new node on loopback, with an empty bucket of the given name, and returns a client
// of it. stop removes the node, and must precede the next Start. Like the examples, Start ends the
// program if anything fails.
func Start(bucket string) (client *api.Client, stop func()) {
	request := serve()
	client, err := api.NewClient([]string{request(bucket)}, api.ClientOptions{})
	check(err)
	return client, func() {
		client.Close()
		request("stop")
	}
}

// serve starts the command serve, which ends with this process. The result sends it a line and
// returns its response.
var serve = sync.OnceValue(func() func(string) string {
	cmd := exec.Command("go", "run", "github.com/skshohagmiah/bucketdb/internal/testkit/examplenode/serve")
	cmd.Stderr = os.Stderr
	requests, err := cmd.StdinPipe()
	check(err)
	responses, err := cmd.StdoutPipe()
	check(err)
	check(cmd.Start())
	return func(line string) (response string) {
		_, err := fmt.Fprintln(requests, line)
		check(err)
		_, err = fmt.Fscanln(responses, &response)
		check(err)
		return response
	}
})

func check(err error) {
	if err != nil {
		log.Fatal("example node: ", err)
	}
}
