package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"runtime/pprof"
	"syscall"
)

// untilSignal is a context that ends with the first SIGINT or SIGTERM, so that
// what is under way can finish. The second one exits at once.
func untilSignal(parent context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	go func() {
		select {
		case <-signals:
			cancel()
		case <-ctx.Done():
			return
		}
		<-signals
		fmt.Fprintln(os.Stderr, "bucketdb: second signal, exiting immediately")
		os.Exit(exitFailure)
	}()
	return ctx, cancel
}

// outliveTerminal keeps a service running when its terminal closes, or the reader of its log ends. Its
// log lines are lost from then on.
func outliveTerminal() { signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE) }

// outliveQuit has SIGQUIT print the goroutines without ending the process, until stop is called.
func outliveQuit() (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGQUIT)
	go func() {
		for range signals {
			fmt.Fprintf(os.Stderr, "bucketdb: process %d goes on after SIGQUIT; these are its goroutines:\n", os.Getpid())
			_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 2) // the log may have no reader
		}
	}()
	return func() {
		signal.Stop(signals)
		close(signals)
	}
}

// divertSignals delivers some signals to the returned channel, and no longer to untilSignal.
func divertSignals(which ...os.Signal) <-chan os.Signal {
	signals := make(chan os.Signal, 1)
	signal.Ignore(which...)
	signal.Notify(signals, which...)
	return signals
}
