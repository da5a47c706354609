# Runs a simulator campaign in 20 parts: see "Campaigns" in docs/simulation.md. Put in an image of yours that has
# seedlog-sim. The log of a failed part holds its small scenarios.
apiVersion: batch/v1
kind: Job
metadata:
  name: seedlog-campaign
spec:
  completionMode: Indexed
  completions: 20
  parallelism: 20
  backoffLimitPerIndex: 0
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: sim
          image: your-image-with-seedlog-sim
          command: [sh, -c]
          args:
            - seedlog-sim cluster --seeds 1000000..1100000 --part "$JOB_COMPLETION_INDEX/20" -j 2 --json --out /tmp/failures
          resources:
            requests: { cpu: "2", memory: 1Gi }
