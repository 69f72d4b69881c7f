package controllers

import (
	"slices"
	"sync"

	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/scheme"
	configdefaults "k8s.io/kubernetes/pkg/scheduler/apis/config/v1"
)

// enablePlugins adds atoll's plugins to upstream's defaults. A configuration file of our own would make the scheduler
// ignore several flags, and a user's file would replace it.
var enablePlugins = sync.OnceFunc(func() {
	scheme.Scheme.AddTypeDefaultingFunc(&configv1.KubeSchedulerConfiguration{}, func(object any) {
		cfg, ok := object.(*configv1.KubeSchedulerConfiguration)
		if !ok {
			return
		}
		configdefaults.SetObjectDefaults_KubeSchedulerConfiguration(cfg)
		for _, name := range []string{sharedClaimsName, tradeFirstName} {
			decided := func(p configv1.Plugin) bool { return p.Name == name || p.Name == "*" }
			for _, profile := range cfg.Profiles {
				if set := &profile.Plugins.MultiPoint; !slices.ContainsFunc(slices.Concat(set.Enabled, set.Disabled), decided) {
					set.Enabled = append(set.Enabled, configv1.Plugin{Name: name})
				}
			}
		}
	})
})
