// Generates keys and values that resemble Kubernetes' pods.

package main

import (
	"fmt"
	"math/rand"
	"strings"
)

const (
	prefix     = "/registry/pods/"
	namespaces = 200
	// Far more than a compressor's window, so that neighbouring values rarely overlap.
	textBytes = 4 << 20
)

func namespace(n int) string {
	return fmt.Sprintf("%sns-%03d/", prefix, n)
}

// scatter is a multiplicative hash without collisions.
func scatter(n int) uint32 {
	return uint32(n) * 2654435761
}

// key names the nth object.
func key(n int) string {
	return fmt.Sprintf("%spod-%08x", namespace(n%namespaces), scatter(n))
}

func randomKey() string {
	return key(rand.Intn(*objects))
}

// values is a text of which every value is a slice, so that a value costs the client no time.
type values string

// newValues returns JSON fields, which compress to about a third, or else random bytes.
func newValues() values {
	random := rand.New(rand.NewSource(1))
	if *incompressible {
		noise := make([]byte, textBytes)
		random.Read(noise)
		return values(noise)
	}
	var text strings.Builder
	for text.Len() < textBytes {
		fmt.Fprintf(&text, `"field%d":"%x",`, random.Intn(40), random.Intn(1<<20))
	}
	return values(text.String())
}

// random returns a value of half to one and a half times the mean size.
func (text values) random() string {
	mean := *valueBytes
	start := rand.Intn(len(text) - 2*mean)
	length := mean/2 + rand.Intn(mean)
	return string(text[start : start+length])
}
