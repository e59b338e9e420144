# Shows in each pull request what it would do to the running system, and fails if it would break something.
#
# It needs the variable BASE_IMAGE of the repository, such as registry.example.com/sequencer-node:RELEASE, and the file
# catalogue.json. Write that file after each deployment, and commit it:
#
#   kubectl sequencer schema list -o json > catalogue.json
name: plan
on: pull_request
permissions:
  contents: read
jobs:
  plan:
    runs-on: ubuntu-latest
    env:
      BASE_IMAGE: ${{ vars.BASE_IMAGE }}
    steps:
      - uses: actions/checkout@v4
        with:
          path: new
      # This takes the target branch for the code that runs. If you deploy from tags, name that tag.
      - uses: actions/checkout@v4
        with:
          ref: ${{ github.base_ref }}
          path: deployed
      - run: docker build --build-arg BASE_IMAGE --tag candidate new
      - run: >-
          docker run --rm --volume "$PWD/deployed:/deployed:ro" candidate
          plan --against catalogue.json --deployed /deployed
