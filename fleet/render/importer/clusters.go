package importer

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/internal/remedy"
)

// clusterLabel holds a site's own name. Targets and overlays select by it, unless the clusters use it for something else.
const clusterLabel = "cluster"

// cluster is a cluster of the old tool, which becomes a site.
type cluster struct {
	name, server        string // as the old tool has them
	labels, annotations map[string]string
	project             string // of Argo CD
	// These are Rancher Fleet's.
	workspace string
	values    Tree
	groups    map[string]map[string]string // the labels of each
}

const displayName = "management.cattle.io/cluster-display-name"

// validName turns any text into the name of an app or a site.
func validName(text string) string {
	name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(text), "-"), "-")
	return cmp.Or(strings.TrimRight(name[:min(len(name), 53)], "-"), defaultSite)
}

// readClusters reads only the names, addresses, labels and annotations of clusters, and never their credentials.
func (im *importer) readClusters() error {
	given := objectsIn(im.Clusters)
	for _, object := range given {
		switch kindOf(object) {
		case rancherGitRepo:
			im.gitRepos = append(im.gitRepos, Object{object, "--clusters"})
		case "argo Secret", "cattle Cluster", "cattle ClusterGroup":
			im.addCluster(object)
		default:
			im.todo(Compare, "%s %s in the file of --clusters is not read", object["kind"], nameOf(object))
		}
	}
	exported := len(im.gitRepos) > 0
	im.found.namesMain = im.found.namesMain || mainBranch.Match(im.Clusters)
	if im.Clusters != nil && len(im.clusters) == 0 {
		return remedy.Wrap(errors.New("the file of --clusters lists no cluster"), "write it with `kubectl get secret -n argocd -l "+
			argoSecretType+"=cluster -o yaml`, or `kubectl get clusters.fleet.cattle.io,clustergroups,gitrepos -A -o yaml`")
	}
	for _, o := range im.found.objects {
		if im.Clusters == nil {
			im.addCluster(o.Data)
		}
		if kindOf(o.Data) == rancherGitRepo && !exported {
			im.gitRepos = append(im.gitRepos, o)
		}
		given = append(given, o.Data)
	}
	for _, object := range given {
		if kindOf(object) == "cattle ClusterGroup" {
			im.addGroup(object)
		}
	}
	im.nameLabel = clusterLabel
	for _, site := range slices.Backward(slices.Sorted(maps.Keys(im.clusters))) {
		c := im.clusters[site]
		im.bySite[c.name], im.bySite[c.server] = site, site
		if value, has := c.labels[clusterLabel]; has && value != site {
			im.nameLabel = "cluster-name"
		}
	}
	delete(im.bySite, "")
	return nil
}

// addGroup notes the members of a group of Rancher Fleet.
func (im *importer) addGroup(group Tree) {
	selector, err := selectorOf(get[Tree](group, "spec.selector"))
	if err != nil || get[Tree](group, "spec.selector") == nil {
		return
	}
	for _, c := range im.clusters {
		if c.workspace == cmp.Or(get[string](group, "metadata.namespace"), defaultWorkspace) && selector.Matches(labels.Set(c.labels)) {
			c.groups[nameOf(group)] = texts(get[Tree](group, "metadata.labels"))
		}
	}
}

// selectorOf reads matchLabels and matchExpressions.
func selectorOf(tree Tree) (labels.Selector, error) {
	var written metav1.LabelSelector
	if err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(tree, &written, true); err != nil {
		return nil, err
	}
	return metav1.LabelSelectorAsSelector(&written)
}

func (im *importer) addCluster(object Tree) {
	c := &cluster{name: nameOf(object), labels: texts(get[Tree](object, "metadata.labels"))}
	switch {
	case labelOf(object, argoSecretType) == "cluster":
		field := func(key string) string {
			decoded, _ := base64.StdEncoding.DecodeString(get[string](object, "data."+key)) // ciphertext gives nothing
			return cmp.Or(get[string](object, "stringData."+key), string(decoded))
		}
		c.name, c.server, c.project = cmp.Or(field("name"), c.name), withoutLogin(field("server")), field("project")
	case kindOf(object) == "cattle Cluster":
		c.workspace, c.groups = cmp.Or(get[string](object, "metadata.namespace"), defaultWorkspace), map[string]map[string]string{}
	default:
		return
	}
	// Templates copy these into apps. The last applied configuration repeats the credentials.
	annotations := merge(get[Tree](object, "metadata.annotations"))
	delete(annotations, "kubectl.kubernetes.io/last-applied-configuration")
	text := toYAML(Tree{"annotations": annotations, "values": get[Tree](object, "spec.templateValues")})
	safe := merge(mappings(parse(im.input.redact("cluster "+c.name+".yaml", []byte(text), false)))...)
	c.annotations, c.values = texts(get[Tree](safe, "annotations")), get[Tree](safe, "values")
	site := validName(cmp.Or(c.labels[displayName], c.name))
	if other := im.clusters[site]; other != nil && (other.name != c.name || other.workspace != c.workspace) {
		site = validName(fmt.Sprint(site, "-", cmp.Or(c.workspace, fmt.Sprint(len(im.clusters)))))
	}
	im.clusters[site] = c
}

func texts(tree Tree) map[string]string {
	all := map[string]string{}
	for key, value := range tree {
		all[key] = textOf(value)
	}
	return all
}

const inCluster = "https://kubernetes.default.svc"

// siteAt returns the site for the destination of an Application. home is where Argo CD runs.
func (im *importer) siteAt(name, server, home string) string {
	site := cmp.Or(im.bySite[name], im.bySite[server])
	if site != "" && im.clusters[site].server != inCluster {
		return site
	}
	if site != "" || name == "in-cluster" || strings.HasPrefix(server, inCluster) || name+server == "" {
		return im.homeSite(home)
	}
	_, host, _ := strings.Cut(withoutLogin(server), "://")
	return validName(cmp.Or(name, host))
}

// homeSite prefers the name that a cluster Secret gives Argo CD's own cluster.
func (im *importer) homeSite(fallback string) string {
	if fallback == defaultSite {
		return cmp.Or(im.bySite[inCluster], fallback)
	}
	return fallback
}

// siteLabels has those of the cluster's groups too, and leaves out the labels that only steer the old tool.
func (im *importer) siteLabels(site string) map[string]string {
	labels := map[string]string{}
	if c := im.clusters[site]; c != nil {
		for _, group := range slices.Sorted(maps.Keys(c.groups)) {
			maps.Copy(labels, c.groups[group])
			labels["group/"+group] = "true"
		}
		maps.Copy(labels, c.labels)
	}
	maps.DeleteFunc(labels, func(key, _ string) bool {
		return key == argoSecretType || strings.HasPrefix(key, "objectset.rio.cattle.io/")
	})
	labels[im.nameLabel] = site
	return labels
}
