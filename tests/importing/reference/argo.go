package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/argoproj/argo-cd/v3/applicationset/controllers/template"
	"github.com/argoproj/argo-cd/v3/applicationset/generators"
	"github.com/argoproj/argo-cd/v3/applicationset/services"
	"github.com/argoproj/argo-cd/v3/applicationset/utils"
	argov1 "github.com/argoproj/argo-cd/v3/pkg/apis/application/v1alpha1"
	"github.com/argoproj/argo-cd/v3/reposerver/apiclient"
	"github.com/argoproj/argo-cd/v3/reposerver/repository"
	argoutil "github.com/argoproj/argo-cd/v3/util/argo"
	"github.com/argoproj/argo-cd/v3/util/git"
	utilio "github.com/argoproj/argo-cd/v3/util/io"
	"github.com/sirupsen/logrus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/kustomize/api/types"
	"sigs.k8s.io/yaml"
)

// argoCD is an installation. It is also the generators' view of Git.
type argoCD struct {
	services.Repos
	client.Client
	root  string
	sites map[string]string // by name and by server
}

func argo(ctx context.Context, root string, args []string) (apps []app, err error) {
	logrus.SetOutput(io.Discard)
	a := &argoCD{Client: fake.NewClientBuilder().Build(), root: root, sites: map[string]string{"in-cluster": "main", argov1.KubernetesInternalAPIServerAddr: "main"}}
	if err := errors.Join(a.addClusters(ctx, args[0]), a.prepare(ctx)); err != nil {
		return nil, err
	}
	var queue []object
	for _, name := range args[1:] {
		objects, err := decodeFile(name)
		if err != nil {
			objects, err = a.manifests(ctx, &argov1.Application{}, argov1.ApplicationSource{Path: name})
		}
		if err != nil {
			return nil, err
		}
		queue = append(queue, objects...)
	}
	for seen := map[string]bool{}; len(queue) > 0; queue = queue[1:] {
		o := queue[0]
		applications, err := a.applications(o)
		if err != nil {
			apps = append(apps, app{Name: o.GetName(), Error: err.Error()})
		}
		for _, application := range applications {
			if !seen[application.Name] {
				seen[application.Name] = true
				one := a.sync(ctx, &application)
				apps, queue = append(apps, one), append(queue, one.Objects...)
			}
		}
	}
	return apps, nil
}

func (a *argoCD) addClusters(ctx context.Context, file string) error {
	objects, err := decodeFile(file)
	for _, o := range objects {
		secret, bad := typed[corev1.Secret](o)
		secret.Namespace, secret.Data = "argocd", map[string][]byte{}
		for key, value := range secret.StringData {
			secret.Data[key] = []byte(value)
		}
		name := secret.StringData["name"]
		a.sites[name], a.sites[secret.StringData["server"]] = name, name
		err = errors.Join(err, bad, a.Create(ctx, secret))
	}
	return err
}

// prepare makes the copy a Git repository, and puts charts where kustomize looks before it downloads one.
func (a *argoCD) prepare(ctx context.Context) error {
	return errors.Join(exec.CommandContext(ctx, "sh", "-c", "git init -q && git add -Af").Run(), filepath.WalkDir(".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || !strings.HasPrefix(e.Name(), "kustomization.y") {
			return err
		}
		var k types.Kustomization
		data, err := os.ReadFile(name)
		_ = yaml.Unmarshal(data, &k) // the build reports it
		for _, c := range slices.DeleteFunc(k.HelmCharts, func(c types.HelmChart) bool { return c.Repo == "" }) {
			home := filepath.Join(filepath.Dir(name), "charts")
			if c.Version != "" {
				home = filepath.Join(home, c.Name+"-"+c.Version)
			}
			err = errors.Join(err, writeEcho(filepath.Join(home, c.Name), c.Name, c.Version))
		}
		return err
	}))
}

// Get finds every AppProject.
func (a *argoCD) Get(context.Context, client.ObjectKey, client.Object, ...client.GetOption) error {
	return nil
}

func (a *argoCD) GetDirectories(context.Context, string, string, string, bool, *argov1.SourceIntegrity) (dirs []string, err error) {
	err = filepath.WalkDir(".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || !e.IsDir() || name == ".":
			return err
		case strings.HasPrefix(e.Name(), "."):
			return fs.SkipDir
		}
		dirs = append(dirs, name)
		return nil
	})
	return dirs, err
}

func (a *argoCD) GetFiles(ctx context.Context, url, _, _, pattern string, _ bool, _ *argov1.SourceIntegrity) (map[string][]byte, error) {
	g, err := git.NewClientExt(url, a.root, git.NopCreds{}, false, false, "", "")
	if err != nil {
		return nil, err
	}
	names, err := g.LsFiles(ctx, pattern, false)
	files := map[string][]byte{}
	for _, name := range names {
		if files[name], err = os.ReadFile(name); err != nil {
			break
		}
	}
	return files, err
}

func (a *argoCD) applications(o object) ([]argov1.Application, error) {
	switch o.GetAPIVersion() + " " + o.GetKind() {
	case "argoproj.io/v1alpha1 Application":
		application, err := typed[argov1.Application](o)
		return []argov1.Application{*application}, err
	case "argoproj.io/v1alpha1 ApplicationSet":
		set, err := typed[argov1.ApplicationSet](o)
		if err != nil {
			return nil, err
		}
		all := map[string]generators.Generator{
			"List": generators.NewListGenerator(), "Clusters": generators.NewClusterGenerator(a, "argocd"), "Git": generators.NewGitGenerator(a, "argocd"),
		}
		for _, name := range []string{"SCMProvider", "PullRequest", "ClusterDecisionResource", "Plugin", "Oci"} {
			all[name] = offline{}
		}
		all["Matrix"], all["Merge"] = generators.NewMatrixGenerator(all), generators.NewMergeGenerator(all)
		applications, _, err := template.GenerateApplications(logrus.NewEntry(logrus.StandardLogger()), *set, all, &utils.Render{}, a)
		return applications, err
	}
	return nil, nil
}

// offline takes the place of the generators that ask a service.
type offline struct{ generators.Generator }

func (offline) GetTemplate(*argov1.ApplicationSetGenerator) *argov1.ApplicationSetTemplate {
	return &argov1.ApplicationSetTemplate{}
}

func (offline) GenerateParams(*argov1.ApplicationSetGenerator, *argov1.ApplicationSet, client.Client) ([]map[string]any, error) {
	return nil, errors.New("the generator asks a service")
}

func (a *argoCD) sync(ctx context.Context, application *argov1.Application) app {
	application.Spec = *argoutil.NormalizeApplicationSpec(&application.Spec)
	to := application.Spec.Destination
	one := app{Site: a.sites[to.Name+to.Server], Name: application.Name, Namespace: to.Namespace}
	var all []object
	for _, source := range application.Spec.GetSources() {
		if source.Ref != "" && source.Path == "" && source.Chart == "" {
			continue
		}
		objects, err := a.manifests(ctx, application, source)
		if err != nil {
			return one.with(nil, err)
		}
		all = append(all, objects...)
	}
	return one.with(all, nil)
}

func (a *argoCD) manifests(ctx context.Context, application *argov1.Application, source argov1.ApplicationSource) (objects []object, err error) {
	dir := filepath.Join(a.root, source.Path)
	if source.Chart != "" {
		dir = filepath.Join(a.root, ".echo")
		if err := writeEcho(dir, source.Chart, source.TargetRevision); err != nil {
			return nil, err
		}
	}
	paths, refs := utilio.NewRandomizedTempPaths(a.root), map[string]*argov1.RefTarget{}
	for _, other := range application.Spec.Sources {
		refs["$"+other.Ref] = &argov1.RefTarget{Repo: argov1.Repository{Repo: other.RepoURL}}
		paths.Add(git.NormalizeGitURL(other.RepoURL), a.root)
	}
	response, err := repository.GenerateManifests(ctx, dir, a.root, "HEAD", &apiclient.ManifestRequest{
		Repo: &argov1.Repository{Repo: source.RepoURL}, AppName: application.Name, Namespace: application.Spec.Destination.Namespace, ApplicationSource: &source,
		RefSources: refs, KubeVersion: "1.37.0", ProjectName: application.Spec.Project,
		KustomizeOptions: &argov1.KustomizeOptions{BuildOptions: "--enable-helm --load-restrictor LoadRestrictionsNone"},
	}, true, git.NoopCredsStore{}, resource.MustParse("0"), paths)
	if source.Kustomize != nil { // Argo CD has edited the kustomization
		err = errors.Join(err, exec.CommandContext(ctx, "git", "checkout", "-q", ".").Run())
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", source.Path, err)
	}
	return decode([]byte(strings.Join(response.Manifests, "\n---\n")))
}
