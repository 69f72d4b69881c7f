package commitstatus

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"path"
	"strconv"
	"strings"

	"github.com/go-git/go-git/v5/plumbing/transport"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/remedy"
)

// target is where and under which name a source's statuses are posted.
type target struct {
	provider string
	url      string // the commit's hash is appended
	context  string
	branch   string
}

func (t target) String() string { return t.url + " as " + t.context }

// targetOf derives the API's address from the URL that the source is pulled from.
func targetOf(source *api.Source) (target, error) {
	spec := source.Spec.CommitStatus
	t := target{provider: spec.Provider, context: cmp.Or(spec.Context, "atoll/"+source.Name), branch: cmp.Or(source.Spec.Branch, "main")}
	// The error does not quote the URL, which may hold a login.
	unusable := remedy.Wrap(errors.New("spec.url names no host, owner and repository"), "write it like https://git.example.com/OWNER/REPOSITORY.git")
	remote, err := transport.NewEndpoint(source.Spec.URL)
	if err != nil || remote.Host == "" {
		return t, unusable
	}
	project := strings.TrimSuffix(strings.Trim(remote.Path, "/"), ".git")
	parts := strings.Split(project, "/")
	if len(parts) < 2 {
		return t, unusable
	}
	web := url.URL{Scheme: "https", Host: strings.ToLower(remote.Host)}
	overHTTPS := remote.Protocol == "https"
	if overHTTPS {
		if remote.Port != 0 {
			web.Host = net.JoinHostPort(strings.Trim(web.Host, "[]"), strconv.Itoa(remote.Port))
		}
		if t.provider != api.ProviderGitLab { // whose groups nest, so only apiURL can tell a subpath from a group
			web.Path = path.Join(parts[:len(parts)-2]...)
		}
	}
	root := strings.TrimRight(cmp.Or(spec.APIURL, defaultAPI(t.provider, web)), "/")
	if t.provider != api.ProviderGitLab {
		t.url = root + "/repos/" + url.PathEscape(parts[len(parts)-2]) + "/" + url.PathEscape(parts[len(parts)-1]) + "/statuses/"
		return t, nil
	}
	if parsed, err := url.Parse(root); err == nil && overHTTPS {
		project = strings.TrimPrefix(project, strings.TrimPrefix(strings.TrimSuffix(parsed.Path, "api/v4"), "/"))
	}
	t.url = root + "/projects/" + url.PathEscape(project) + "/statuses/"
	return t, nil
}

func defaultAPI(provider string, web url.URL) string {
	switch host := web.Hostname(); {
	case provider == api.ProviderGitLab:
		return web.String() + "/api/v4"
	case provider != api.ProviderGitHub:
		return web.String() + "/api/v1"
	case host == "github.com", host == "ssh.github.com":
		return "https://api.github.com"
	case strings.HasSuffix(host, ".ghe.com"): // GitHub Enterprise Cloud with data residency
		return "https://api." + host
	}
	return web.String() + "/api/v3" // GitHub Enterprise Server
}

// message is the request body of all four providers.
type message struct {
	State       string `json:"state"`
	Description string `json:"description"`
	TargetURL   string `json:"target_url"`
	Context     string `json:"context,omitempty"`
	Name        string `json:"name,omitempty"` // GitLab's word for the context
	Ref         string `json:"ref,omitempty"`  // or GitLab may pick the pipeline of the merged branch
	// Pipeline keeps GitLab from choosing whichever pipeline of the commit is newest.
	Pipeline int64 `json:"pipeline_id,omitempty"`
}

func (t target) message(c api.ReportedCommit, hubURL string) message {
	m := message{Description: c.Description, TargetURL: hubURL + "/ui/rollouts/" + c.Rollout}
	if c.Rollout == "" {
		m.TargetURL = hubURL + "/ui/sources"
	}
	state, atGitLab := "failure", "failed"
	switch c.State {
	case api.CommitRollingOut:
		state, atGitLab = "pending", "running"
	case api.CommitDone:
		state, atGitLab = "success", "success"
	case api.CommitReplaced:
		state, atGitLab = "error", "canceled"
	}
	if t.provider != api.ProviderGitLab {
		m.State, m.Context = state, t.context
		return m
	}
	m.State, m.Name, m.Ref, m.Pipeline = atGitLab, t.context, t.branch, c.Pipeline
	if c.State == api.CommitRollingOut { // GitLab refuses to update a running status, so a wave would go stale
		m.Description = c.Release + " is rolling out"
	}
	return m
}
