package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// isInteractive reports whether a person at a terminal can answer questions.
func (a *app) isInteractive() bool {
	in, ok := a.io.in.(*os.File)
	return ok && cli.Terminal(in) != nil && cli.Terminal(a.io.err) != nil
}

// ask returns the line with which that person answers, or "" at the end of the input.
func (a *app) ask(ctx context.Context, question string) (string, error) {
	fmt.Fprintf(a.io.err, "%s ", question)
	answer := make(chan string, 1)
	go func() { // a read of the terminal cannot be interrupted
		line, _ := bufio.NewReader(a.io.in).ReadString('\n') // no answer is an empty one
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case line := <-answer:
		return line, nil
	}
}

// confirm asks a question if a person is at the terminal, and fails unless the answer is yes.
func (a *app) confirm(ctx context.Context, question string) error {
	if !a.isInteractive() {
		return nil
	}
	answer, err := a.ask(ctx, question+" [y/N]")
	if err == nil && !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes") {
		return errors.New("not confirmed; nothing was changed")
	}
	return err
}
