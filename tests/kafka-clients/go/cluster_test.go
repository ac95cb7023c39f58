// Package clients tests Sarama, franz-go and kafka-go against the broker that -bootstrap names.
package clients

import (
	"context"
	"crypto/rand"
	"flag"
	"strings"
	"testing"
	"time"
)

var bootstrap = flag.String("bootstrap", "", "HOST:PORT of the brokers, separated by commas")

func brokers(t *testing.T) []string {
	if *bootstrap == "" {
		t.Fatal("-bootstrap is missing: ../run starts a broker and runs these tests")
	}
	return strings.Split(*bootstrap, ",")
}

func uniqueName() string {
	return "go-" + rand.Text()
}

// patience is a context that ends when only a hang explains that the test still runs.
func patience(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}
