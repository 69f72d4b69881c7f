// Package credhelper gets a registry's short-lived login from a Docker credential helper.
//
// It runs the helper itself, because the runner of oras waits without end for a child of a killed helper, and puts the
// helper's output, which may hold a secret, into errors that the hub shows to viewers.
package credhelper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"oras.land/oras-go/v2/registry/remote/auth"
	"oras.land/oras-go/v2/registry/remote/credentials"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	prefix  = "docker-credential-"
	timeout = 15 * time.Second // less than a push waits for a registry
)

var validName = regexp.MustCompile(`^[\w.-]{1,64}$`)

// CheckName refuses a name that could select any program but a helper in PATH.
func CheckName(name string) error {
	if !validName.MatchString(name) || strings.HasPrefix(name, prefix) {
		return errors.New("credentialHelper must be the part of the program's name after " + prefix + ", such as ecr-login")
	}
	return nil
}

// Error is the failure of a helper. It carries a remedy, and nothing of the helper's output.
type Error struct{ error }

func (e Error) Unwrap() error { return e.error }

// Login returns a function that asks the named helper about one registry, and has no login for any other host.
func Login(name, registry string) auth.CredentialFunc {
	program, server := prefix+name, credentials.ServerAddressFromHostname(registry)
	return func(ctx context.Context, host string) (auth.Credential, error) {
		if !strings.EqualFold(host, registry) {
			return auth.EmptyCredential, nil
		}
		login, err := ask(ctx, program, server)
		if err == nil {
			return login, nil
		}
		try := fmt.Sprintf("to see why, run as the hub's user: echo %s | %s get", server, program)
		if errors.Is(err, exec.ErrNotFound) {
			err, try = exec.ErrNotFound, "install "+program+" in the hub's PATH, on every replica"
		}
		return login, Error{remedy.Wrap(fmt.Errorf("get a login from %s: %w", program, err), "%s", try)}
	}
}

func ask(ctx context.Context, program, server string) (auth.Credential, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no answer within %s", timeout))
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "get")
	cmd.Stdin, cmd.WaitDelay = strings.NewReader(server), time.Second
	out, err := cmd.Output()
	switch {
	case ctx.Err() != nil:
		return auth.EmptyCredential, context.Cause(ctx)
	case err != nil && !errors.Is(err, exec.ErrWaitDelay): // a helper may leave an agent running
		return auth.EmptyCredential, err
	}
	return parse(out)
}

func parse(out []byte) (auth.Credential, error) {
	var answer struct{ Username, Secret string }
	switch {
	case json.Unmarshal(out, &answer) != nil || answer.Username == "" || answer.Secret == "":
		return auth.EmptyCredential, errors.New("the output is not JSON with Username and Secret")
	case answer.Username == "<token>": // the protocol's mark for an identity token
		return auth.Credential{RefreshToken: answer.Secret}, nil
	}
	return auth.Credential{Username: answer.Username, Password: answer.Secret}, nil
}
