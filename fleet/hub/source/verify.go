package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/git/signers"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// noKeys begins the error of a source whose keys cannot be used, and so marks that failure in its status.
const noKeys = "no commit is accepted without the signing keys"

// mergeMethods is for authors who have all signed, and whose Git host has made the head.
const mergeMethods = "a Git host's merge, squash and rebase buttons make a new head without the author's signature: " +
	"merge by fast-forward, or list the key with which the host signs merges"

// signingKeys returns nil if the source requires no signatures. It reads the Secret each time, so that a removed key
// stops working at once.
func (s *Sources) signingKeys(ctx context.Context, source *api.Source) (*signers.List, error) {
	if source.Spec.Verify == nil {
		return nil, nil
	}
	name := source.Spec.Verify.SecretRef
	secret, err := s.cfg.Objects.Secret(ctx, name)
	var keys *signers.List
	if err == nil {
		keys, err = signers.Parse(secret.Data)
	} else if apierrors.IsNotFound(err) {
		err = errors.New("it does not exist")
	}
	if err != nil {
		return nil, remedy.Instead(fmt.Errorf("%s: the Secret %s/%s: %w", noKeys, objects.SecretsNamespace, name, err),
			"as an administrator, list the public keys: atoll fleet source verify %s --keys FILE", source.Name)
	}
	return keys, nil
}

// verifyPush applies spec.verify to a push or a pull. Other branches stay free: nothing reads them.
func (s *Sources) verifyPush(ctx context.Context, source *api.Source, push git.Push, out io.Writer) error {
	for _, u := range push.Updates {
		if source.Spec.Verify == nil || u.Ref != BranchRef(source) {
			continue
		}
		signer, err := s.verifyUpdate(ctx, source, push, u)
		if err != nil {
			s.refused.Add(1)
			s.cfg.Audit("push.refused", push.User, "source", push.Repo, "ref", u.Ref, "commit", u.New, "reason", err.Error())
			return err
		}
		fmt.Fprintf(out, "Signed by %s\n", signer)
	}
	return nil
}

func (s *Sources) verifyUpdate(ctx context.Context, source *api.Source, push git.Push, u git.Update) (string, error) {
	if isZero(u.New) { // the next push could then bring any history
		return "", remedy.Wrap(errors.New("a branch that requires signatures cannot be deleted"), "push a signed commit without the files that should go")
	}
	signer, err := s.verifyCommit(ctx, source, u.New, push.Signature)
	if err != nil || isZero(u.Old) {
		return signer, err
	}
	// Without this check, an old signed commit could be replayed.
	if ok, err := push.FastForwards(u); ok || err != nil {
		return signer, err
	}
	old := prose.ShortCommit(u.Old)
	return "", remedy.Wrap(fmt.Errorf("commit %s is refused: it does not descend from %s, the last accepted one", prose.ShortCommit(u.New), old),
		"join the histories and keep the new files: git reset --hard $(git commit-tree -S -m Rejoin -p HEAD -p %s 'HEAD^{tree}'), then push", u.Old)
}

// Signer verifies a stored commit, and returns its signer, or "" if the source requires no signatures. A commit can
// become the head without a push, when spec.branch or spec.type changes, so the releaser must ask again.
func (s *Sources) Signer(ctx context.Context, source *api.Source, commit string) (string, error) {
	return s.verifyCommit(ctx, source, commit, func(hash string) ([]byte, []byte, error) { return s.server.Signature(source.Name, hash) })
}

func (s *Sources) verifyCommit(ctx context.Context, source *api.Source, commit string, read func(hash string) (signature, signed []byte, err error)) (string, error) {
	keys, err := s.signingKeys(ctx, source)
	if keys == nil {
		return "", err
	}
	signature, signed, err := read(commit)
	if err != nil {
		return "", err
	}
	signer, err := keys.Verify(signature, signed, time.Now())
	if err != nil && source.Spec.Type == typeGit && (len(signature) == 0 || errors.Is(err, signers.ErrNotListed)) {
		err = remedy.Instead(err, "%s; %s", remedy.Of(err), mergeMethods)
	}
	if err != nil {
		return "", fmt.Errorf("commit %s is refused: %w", prose.ShortCommit(commit), err)
	}
	return signer, nil
}

// signerStatus holds the field of api.SourceStatus that reportSigner owns.
type signerStatus struct {
	SignedBy string `json:"signedBy,omitempty"`
}

// reportSigner shows the head's signer in the status. A head without one is no failure: it was accepted before
// signatures were required, or before its key was removed.
func (s *Sources) reportSigner(ctx context.Context, source *api.Source) {
	failed := strings.HasPrefix(source.Status.Message, noKeys)
	if source.Spec.Verify == nil && source.Status.SignedBy == "" && !failed {
		return
	}
	var status signerStatus
	if head, err := s.Head(source); err == nil && head != "" {
		status.SignedBy, _ = s.Signer(ctx, source, head)
	}
	err := s.cfg.Objects.ApplyStatus(ctx, objects.Sources, source.Name, "verify", status)
	if source.Spec.Type != typeGit { // a Git source gets its state from each pull
		if _, unusable := s.signingKeys(ctx, source); unusable != nil {
			s.writeStatus(source.Name, pullStatus{State: "Failed", Message: unusable.Error() + "; try: " + remedy.Of(unusable)})
		} else if failed {
			s.writeStatus(source.Name, pullStatus{State: "Ready"})
			err = errors.Join(err, s.apply(ctx, source)) // corrects the state of a source that is not released
		}
	}
	if err != nil && !apierrors.IsNotFound(err) {
		s.cfg.Log.Warn("the signer of a source is not written", "source", source.Name, "err", err)
	}
}
