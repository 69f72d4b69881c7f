package kubelet

import (
	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/kubernetes/pkg/credentialprovider"
	"k8s.io/kubernetes/pkg/credentialprovider/secrets"
	"k8s.io/kubernetes/pkg/util/parsers"
)

// PullCredentials returns the credentials that the kubelet would try for an image, in its order: those of the pull
// secrets, then those of the node's Docker configuration. Credential provider plugins are not asked.
func PullCredentials(image string, pullSecrets []corev1.Secret) ([]*cri.AuthConfig, error) {
	repository, _, _, err := parsers.ParseImageName(image)
	if err != nil {
		return nil, err
	}
	keyring, err := secrets.MakeDockerKeyring(pullSecrets, credentialprovider.NewDefaultDockerKeyring())
	if err != nil {
		return nil, err
	}
	found, _ := keyring.Lookup(repository)
	var all []*cri.AuthConfig
	for _, c := range found {
		all = append(all, &cri.AuthConfig{
			Username: c.Username, Password: c.Password, Auth: c.Auth, ServerAddress: c.ServerAddress,
			IdentityToken: c.IdentityToken, RegistryToken: c.RegistryToken,
		})
	}
	return all, nil
}
