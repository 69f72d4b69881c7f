# Each site backs up its replicated volumes to the hub every hour, encrypted to the owner's key.
# To do without, remove spec.backups and add the annotation fleet.atoll.dev/backups: declined.
apiVersion: atoll.dev/v1
kind: SiteSettings
metadata:
  name: atoll
spec:
  backups:
    recipients: [RECIPIENT]
