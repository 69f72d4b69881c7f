package collect

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/status/diagnose/redact"
)

// learnSecrets returns a redactor that knows the secrets within this node's reach. With an error, the redactor lacks
// the values of some Secrets.
func learnSecrets(ctx context.Context, n Node, c cluster) (*redact.Redactor, error) {
	r, cfg := new(redact.Redactor), n.Config
	for _, s := range []config.Secret{cfg.Token, cfg.AgentToken, cfg.HubToken, cfg.DatastoreEndpoint} {
		r.Add(s.Reveal())
	}
	r.Harvest(cfg.HubProxy.Reveal())
	environ := slices.DeleteFunc(slices.Clone(n.Environ), func(entry string) bool {
		return strings.HasPrefix(entry, "PWD=") || strings.HasPrefix(entry, "OLDPWD=") // directories, not passwords
	})
	r.Harvest(strings.Join(slices.Concat(environ, cfg.KubeletArgs, cfg.APIServerArgs, cfg.ControllerManagerArgs), "\n"))
	for _, text := range readAll(ctx, n.SecretFiles) {
		r.Add(text)
	}
	for _, text := range readAll(ctx, n.ConfigFiles) {
		r.Harvest(text)
	}
	if c.err != nil {
		return r, c.err
	}
	for _, pod := range c.pods {
		for _, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			r.Harvest(strings.Join(slices.Concat(container.Command, container.Args), " "))
			for _, v := range container.Env {
				if redact.SecretName(v.Name) || strings.HasSuffix(strings.ToUpper(v.Name), "_KEY") {
					r.Add(v.Value)
				} else {
					r.Harvest(v.Value)
				}
			}
		}
	}
	// Only the Secrets of pods are taken apart. Those in which controllers keep their state are full of harmless names.
	ofPods := map[string]bool{}
	for _, pod := range c.pods {
		for _, name := range secretNames(pod.Spec) {
			ofPods[pod.Namespace+"/"+name] = true
		}
	}
	secrets, err := readSecrets(ctx, n, c.pods)
	for _, s := range secrets {
		for key, value := range s.Data {
			if s.Type != corev1.SecretTypeServiceAccountToken || key != corev1.ServiceAccountNamespaceKey {
				r.Add(string(value))
			}
			if ofPods[s.Namespace+"/"+s.Name] {
				r.AddFields(string(value))
			}
		}
	}
	return r, err
}

// readAll skips files that cannot be read: most are optional, and atoll cannot have logged what it cannot read.
func readAll(ctx context.Context, files []string) []string {
	texts, _ := within(ctx, func(context.Context) (texts []string, _ error) {
		for _, file := range files {
			if data, err := os.ReadFile(file); err == nil {
				texts = append(texts, string(data))
			}
		}
		return texts, nil
	})
	return texts
}

// readSecrets returns all Secrets on a server. An agent may read only those of its pods, and no others reach its logs.
func readSecrets(ctx context.Context, n Node, pods []corev1.Pod) ([]corev1.Secret, error) {
	if n.Config.Role != config.Agent {
		// Helm's records are large, compressed, and given to no pod.
		list, err := get[corev1.SecretList](ctx, n, "/api/v1/secrets"+cached+"&fieldSelector=type!%3Dhelm.sh/release.v1", asJSON)
		return list.Items, err
	}
	var paths []string
	for _, pod := range pods {
		if pod.Spec.NodeName == n.Config.NodeName {
			for _, name := range secretNames(pod.Spec) {
				paths = append(paths, "/api/v1/namespaces/"+pod.Namespace+"/secrets/"+name)
			}
		}
	}
	slices.Sort(paths)
	var secrets []corev1.Secret
	for _, path := range slices.Compact(paths) {
		s, err := get[corev1.Secret](ctx, n, path+cached, asJSON)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return secrets, err
		}
		secrets = append(secrets, s)
	}
	return secrets, nil
}

func secretNames(spec corev1.PodSpec) (names []string) {
	for _, ref := range spec.ImagePullSecrets {
		names = append(names, ref.Name)
	}
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		for _, from := range c.EnvFrom {
			if from.SecretRef != nil {
				names = append(names, from.SecretRef.Name)
			}
		}
		for _, v := range c.Env {
			if v.ValueFrom != nil && v.ValueFrom.SecretKeyRef != nil {
				names = append(names, v.ValueFrom.SecretKeyRef.Name)
			}
		}
	}
	for _, v := range spec.Volumes {
		if v.Secret != nil {
			names = append(names, v.Secret.SecretName)
		}
		if v.Projected != nil {
			for _, source := range v.Projected.Sources {
				if source.Secret != nil {
					names = append(names, source.Secret.Name)
				}
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}
