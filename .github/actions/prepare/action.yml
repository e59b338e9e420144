name: prepare
description: Gives a hosted runner the Python, the disk space and the limits that the builds and two clusters of kind need.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
        sudo sysctl fs.inotify.max_user_instances=512 fs.inotify.max_user_watches=524288
        sudo apt-get update
        pipx run uv python install
