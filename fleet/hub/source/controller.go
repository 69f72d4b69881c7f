package source

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/controller"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/source/pull"
	"github.com/atollhq/atoll/fleet/hub/source/redact"
)

// Run reconciles Source objects until ctx ends: it creates hosted repositories and pulls remote ones.
func (s *Sources) Run(ctx context.Context, ready func()) error {
	ctl, err := controller.New[*api.Source, *api.SourceList](s.cfg.Objects.Config(), s.cfg.Log)
	if err != nil {
		return err
	}
	applied := map[string]*api.Source{}
	return ctl.Run(ctx, func(ctx context.Context, name string, source *api.Source) error {
		before := applied[name]
		delete(applied, name)
		if source == nil {
			s.puller.Remove(ctx, name) // its repository is kept
			return nil
		}
		if err := s.reconcile(ctx, before, source); err != nil {
			return err
		}
		applied[name] = source
		return nil
	}, func() error { return s.puller.Run(ctx, ready) })
}

// reconcile acts on a source. before is nil the first time, and identical to source at a periodic resync.
func (s *Sources) reconcile(ctx context.Context, before, source *api.Source) error {
	same := before != nil && before.UID == source.UID && before.Generation == source.Generation
	if same && before.ResourceVersion != source.ResourceVersion {
		return nil // only the status changed; reacting to the hub's own write would loop
	}
	if err := s.apply(ctx, source); err != nil {
		return err
	}
	feeds, err := s.feedsReleases(ctx, source.Name)
	if err != nil {
		return err
	}
	if before != nil && before.Spec.Type == typeGit && source.Spec.Type != typeGit && feeds {
		s.writeStatus(source.Name, pullStatus{State: "Ready"}) // no later pull will clear the last one's failure
	}
	// A refused commit belongs to the repository that the source has left. An archive has no push or pull to clear it.
	if source.Spec.Type == typeArchive || (before != nil && before.Spec.Type != source.Spec.Type) {
		s.writeRefused(ctx, source, nil)
	}
	s.reportSigner(ctx, source)
	if !same && feeds {
		s.releaser.Wake() // the head may have changed: an archive's head is its checksum
	}
	return nil
}

func (s *Sources) apply(ctx context.Context, source *api.Source) error {
	feeds, err := s.feedsReleases(ctx, source.Name)
	if err != nil {
		return err
	}
	if !feeds && source.Spec.Type != typeGit { // a Git source gets its status from each pull
		s.MarkNotReleased(source.Name)
	}
	switch {
	case source.Spec.Type == typeHosted:
		s.puller.Remove(ctx, source.Name)
		return s.EnsureRepository(source.Name)
	case source.Spec.Type == typeArchive:
		s.puller.Remove(ctx, source.Name)
		return nil
	case source.Spec.Suspend:
		s.puller.Remove(ctx, source.Name)
		return nil
	}
	secret, err := s.secret(ctx, source.Spec.WebhookSecretRef)
	if err != nil {
		return fmt.Errorf("source %s: %w", source.Name, err)
	}
	watched := pull.Source{Secret: string(secret["token"]), Revision: fmt.Sprint(source.Generation)}
	if source.Spec.Interval != nil {
		watched.Interval = source.Spec.Interval.Duration
	}
	s.puller.Set(ctx, source.Name, watched)
	return nil
}

// secret returns the data of a Secret in the fleet's namespace, or nil if name is empty.
func (s *Sources) secret(ctx context.Context, name string) (map[string][]byte, error) {
	if name == "" {
		return nil, nil
	}
	secret, err := s.cfg.Objects.Secret(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("read the secret %s of namespace %s: %w", name, objects.SecretsNamespace, err)
	}
	return secret.Data, nil
}

// maxOtherFileBytes bounds the files of a repository that holds more than the fleet. GitHub takes no larger ones.
const maxOtherFileBytes = 100 << 20

// pull fetches a remote source, and returns its head and whether that changed.
func (s *Sources) pull(ctx context.Context, name string) (string, bool, error) {
	source, err := s.cfg.Objects.Source(ctx, name)
	if err != nil {
		return "", false, err
	}
	secret, err := s.secret(ctx, source.Spec.SecretRef)
	if err != nil {
		return "", false, err
	}
	if _, err := s.signingKeys(ctx, source); err != nil { // reported now, rather than at the next commit
		return "", false, err
	}
	var output strings.Builder
	remote := git.Remote{
		URL: source.Spec.URL, Branch: source.Spec.Branch, Username: string(secret["username"]), Password: string(secret["password"]),
		Identity: secret["identity"], KnownHosts: secret["known_hosts"], CA: secret["ca.crt"], MaxBytes: source.Spec.MaxBytes,
	}
	if PathOf(source) != "" {
		remote.MaxFileBytes = maxOtherFileBytes
	}
	commit, changed, err := s.server.Pull(ctx, name, remote, &output)
	err = redact.Error(err, append(redact.InURL(remote.URL), remote.Password)...)
	s.reportPulled(ctx, name, commit, err)
	if err != nil && output.Len() > 0 && !errors.Is(err, git.ErrUnreachable) {
		err = fmt.Errorf("%w: %s", err, output.String())
	}
	return commit, changed, err
}

// Users expect a Ready source to be released, so any other than the default one and the teams' gets a state of its own.
const (
	stateNotReleased = "NotReleased"
	notReleased      = "kept for other uses: sites run what the source " + objects.DefaultSource + " and the teams' sources have, and nothing else"
)

// pullStatus holds the fields of api.SourceStatus that this package owns. Message is always sent, to clear an old one.
type pullStatus struct {
	State     string `json:"state"`
	Message   string `json:"message"`
	Commit    string `json:"commit,omitempty"`
	FetchedAt string `json:"fetchedAt,omitempty"`
}

// report records the result of a pull in the source's status.
func (s *Sources) report(name string, result pull.Status) {
	status := pullStatus{State: "Ready", FetchedAt: result.At.UTC().Format(time.RFC3339)}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second) // the pull's context may have expired
	defer cancel()
	switch feeds, err := s.feedsReleases(ctx, name); {
	case result.Err != nil:
		status.State, status.Message = "Failed", describeFailure(result.Err)
	case !feeds && err == nil: // other sources get their commit from the release
		status.State, status.Message, status.Commit = stateNotReleased, notReleased, result.Commit
	}
	s.writeStatus(name, status)
}

func (s *Sources) writeStatus(name string, status pullStatus) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second) // the pull's context may have expired
	defer cancel()
	err := s.cfg.Objects.ApplyStatus(ctx, objects.Sources, name, "pull", status)
	if err != nil && !apierrors.IsNotFound(err) {
		s.cfg.Log.Warn("the state of a source is not written", "source", name, "err", err)
	}
}
