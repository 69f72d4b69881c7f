package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/internal/remedy"
)

func TestPlainNotFound(t *testing.T) {
	cause := apierrors.NewNotFound(schema.GroupResource{Group: "inventory.atoll.dev", Resource: "sites"}, "nope")
	err := plainNotFound(fmt.Errorf("move: %w", cause))
	if err.Error() != `move: site "nope" not found` || !strings.Contains(remedy.Of(err), "site list") || !errors.Is(err, cause) {
		t.Errorf("%v (%s)", err, remedy.Of(err))
	}
}
