package coterie

import (
	"os/exec"
	"strings"
	"testing"
)

// Go builds a module with the lowest versions that go.mod allows, so every test runs with these. Raise one only for a
// feature that the SDK needs, because every program that imports the SDK must follow.
const floors = `coterie.dev/client/go 1.23
go.opentelemetry.io/otel v1.0.0
go.opentelemetry.io/otel/trace v1.0.0
golang.org/x/sys v0.21.0
google.golang.org/grpc v1.64.1
google.golang.org/protobuf v1.33.0
`

func TestTheModuleBuildsWithItsOldestGoAndDependencies(t *testing.T) {
	t.Parallel()
	list := []string{"list", "-m", "-f", "{{.Path}} {{or .Version .GoVersion}}"}
	for _, line := range strings.Split(strings.TrimSpace(floors), "\n") {
		list = append(list, strings.Fields(line)[0])
	}
	if selected, err := exec.Command("go", list...).Output(); err != nil || string(selected) != floors {
		t.Errorf("go.mod selects:\n%s%v", selected, err)
	}

	// The compiler rejects newer syntax, and this check newer parts of the standard library.
	if output, err := exec.Command("go", "vet", "-stdversion", "./...").CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, output)
	}
}
