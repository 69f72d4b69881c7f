apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: shop
resources:
  - deployment.yaml
  - service.yaml
  - ingress.yaml
  - printer-check.yaml
configMapGenerator:
  - name: pos-settings
    files: [settings.ini]
labels:
  - pairs: {app.kubernetes.io/part-of: tills}
