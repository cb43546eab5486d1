// Package vectors reads the conformance vectors for tests.
package vectors

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// Read returns the fixed cases, and the random ones that tools/sdk names in QUORATE_VECTORS.
func Read[Case any](t *testing.T, name string) []Case {
	t.Helper()
	var all []Case
	for _, dir := range []string{"../../../proto/vectors", os.Getenv("QUORATE_VECTORS")} {
		if dir == "" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		var cases []Case
		if err := json.Unmarshal(data, &cases); err != nil || len(cases) == 0 {
			t.Fatalf("%s has no cases: %v", name, err)
		}
		all = append(all, cases...)
	}
	return all
}
