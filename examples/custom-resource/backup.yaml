# An object of the kind that definition.yaml adds; apply that first.
#   kubectl apply -f examples/custom-resource/backup.yaml
#   kubectl get backups
# The definition's rule rejects this change:
#   kubectl patch backup nightly --type=merge -p '{"spec":{"database":"other"}}'
apiVersion: example.com/v1
kind: Backup
metadata:
  name: nightly
spec:
  database: postgres
  schedule: Daily
