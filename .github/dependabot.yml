# One pull request a month for each kind of dependency. workflows/README.md says what is left to do by hand.
version: 2
updates:
  - package-ecosystem: uv
    directory: /
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      python: {patterns: ["*"]}
  - package-ecosystem: cargo
    directory: /node
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      rust: {patterns: ["*"]}
  - package-ecosystem: gomod
    directories: [/scripts/actionlint, /tests/support/gitops/judge, /tests/support/processes/s3server]
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      go: {patterns: ["*"]}
  - package-ecosystem: maven
    directories: [/tests/process/http/java, /tests/support/fix/java, /tests/support/kafka]
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      java: {patterns: ["*"]}
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      actions: {patterns: ["*"]}
