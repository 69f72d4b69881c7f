package cli

import (
	"errors"
	"strings"

	"github.com/urfave/cli/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/internal/remedy"
)

// explainNotFound replaces the API server's `sites.inventory.atoll.dev "x" not found` in command and all below it.
func explainNotFound(command *cli.Command) {
	for _, sub := range command.Subcommands {
		explainNotFound(sub)
	}
	if action := command.Action; action != nil {
		command.Action = func(c *cli.Context) error { return plainNotFound(action(c)) }
	}
}

func plainNotFound(err error) error {
	refusal, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || !apierrors.IsNotFound(refusal) || refusal.ErrStatus.Details == nil {
		return err
	}
	object := refusal.ErrStatus.Details
	kind, known := map[string]struct{ noun, list string }{
		"sites":       {"site", "site list"},
		"sources":     {"source", "source list"},
		"releases":    {"release", "release list"},
		"rollouts":    {"rollout", "rollout list"},
		"hostupdates": {"host update", "host updates"},
	}[object.Kind]
	if !known || object.Name == "" {
		return err
	}
	text := strings.Replace(err.Error(), object.Kind+"."+object.Group, kind.noun, 1)
	if remedy.Of(err) == "" {
		err = remedy.Wrap(err, "check the name with `atoll fleet %s`", kind.list)
	}
	return rewordedError{text, err}
}

// rewordedError keeps the remedies and the exit code of its cause.
type rewordedError struct {
	text  string
	cause error
}

func (e rewordedError) Error() string { return e.text }
func (e rewordedError) Unwrap() error { return e.cause }
