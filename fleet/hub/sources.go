package hub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/pull"
)

// sources follows the Source objects: hosted ones have a repository, those elsewhere are pulled into one, by the way and with the checks of a
// push.
type sources struct {
	p      *parts
	server *git.Server
	puller *pull.Puller
}

func newSources(p *parts, server *git.Server) *sources {
	s := &sources{p: p, server: server}
	s.puller = pull.New(pull.Config{Pull: s.pull, Report: s.report, Log: p.log})
	return s
}

// run follows the objects until ctx ends.
func (s *sources) run(ctx context.Context, ready func()) error {
	ctl, err := objects.NewController[*api.Source, *api.SourceList](s.p.objects, s.p.log, "Source", objects.Sources.Resource)
	if err != nil {
		return err
	}
	followed := map[string]*api.Source{}
	return ctl.Run(ctx, func(ctx context.Context, name string, source *api.Source) error {
		before := followed[name]
		delete(followed, name)
		if source == nil {
			s.puller.Remove(ctx, name) // its repository stays
			return nil
		}
		if err := s.changed(ctx, before, source); err != nil {
			return err
		}
		followed[name] = source
		return nil
	}, func() error { return s.puller.Run(ctx, ready) })
}

// changed acts on a source. before is nil when it is not followed yet, and the same at the look at everything that comes now and then.
func (s *sources) changed(ctx context.Context, before, source *api.Source) error {
	same := before != nil && before.UID == source.UID && before.Generation == source.Generation
	if same && before.ResourceVersion != source.ResourceVersion {
		return nil // its status, by the hub itself, which would have no end
	}
	if err := s.set(ctx, source); err != nil {
		return err
	}
	if !same && source.Name == DefaultSource {
		s.p.releases.wake() // it may have another commit now: that of an archive is its checksum
	}
	return nil
}

func (s *sources) set(ctx context.Context, source *api.Source) error {
	if source.Name != DefaultSource && source.Spec.Type != typeGit { // which are told of with each pull
		status := map[string]any{}
		noteUnused(status)
		s.write(source.Name, status)
	}
	switch {
	case source.Spec.Type == "Hosted":
		s.puller.Remove(ctx, source.Name)
		return ensureRepository(s.server, source.Name)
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
	following := pull.Source{Secret: string(secret["token"]), Revision: fmt.Sprint(source.Generation)}
	if source.Spec.Interval != nil {
		following.Interval = source.Spec.Interval.Duration
	}
	s.puller.Set(ctx, source.Name, following)
	return nil
}

// secret returns the data of a Secret of the fleet's namespace; nothing when no name is given.
func (s *sources) secret(ctx context.Context, name string) (map[string][]byte, error) {
	if name == "" {
		return nil, nil
	}
	client, err := kubernetes.NewForConfig(s.p.hub.api.Loopback())
	if err != nil {
		return nil, err
	}
	var secret *corev1.Secret
	if secret, err = client.CoreV1().Secrets(SecretsNamespace).Get(ctx, name, metav1.GetOptions{}); err != nil {
		return nil, fmt.Errorf("read the secret %s of namespace %s: %w", name, SecretsNamespace, err)
	}
	return secret.Data, nil
}

// pull asks a source that is elsewhere.
func (s *sources) pull(ctx context.Context, name string) (string, bool, error) {
	source, err := s.p.objects.Source(ctx, name)
	if err != nil {
		return "", false, err
	}
	secret, err := s.secret(ctx, source.Spec.SecretRef)
	if err != nil {
		return "", false, err
	}
	var said strings.Builder
	commit, changed, err := s.server.Pull(ctx, name, git.Remote{
		URL: source.Spec.URL, Branch: source.Spec.Branch, Username: string(secret["username"]), Password: string(secret["password"]),
		Identity: secret["identity"], KnownHosts: secret["known_hosts"],
	}, io.MultiWriter(&said, io.Discard))
	if err != nil && said.Len() > 0 && !errors.Is(err, git.ErrUnreachable) {
		err = fmt.Errorf("%w: %s", err, said.String())
	}
	return commit, changed, err
}

// noteUnused says of a source that sites do not run what it is for: people expect one that is Ready to be released.
func noteUnused(status map[string]any) {
	status["state"], status["message"] = "NotReleased", "kept for other uses: sites run what the source "+DefaultSource+" has, and nothing else"
}

// report writes into the object how a pull went.
func (s *sources) report(name string, st pull.Status) {
	status := map[string]any{"state": "Ready", "message": "", "fetchedAt": st.At.UTC().Format(time.RFC3339)}
	switch {
	case st.Err != nil:
		status["state"], status["message"] = "Failed", prose.Truncate(st.Err.Error(), 2000)
	case name != DefaultSource:
		status["commit"] = st.Commit // no release says it
		noteUnused(status)
	}
	s.write(name, status)
}

func (s *sources) write(name string, status map[string]any) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second) // that of a pull may be over
	defer cancel()
	client := s.p.objects
	o := objects.New(api.GroupVersion.String(), "Source", name, map[string]any{"status": status})
	_, err := client.Resource(objects.Sources).ApplyStatus(ctx, name, o, metav1.ApplyOptions{FieldManager: objects.FieldManager + "-pull", Force: true})
	if err != nil && !apierrors.IsNotFound(err) {
		s.p.log.Warn("the state of a source is not written", "source", name, "err", err)
	}
}
