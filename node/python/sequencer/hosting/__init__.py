"""What every host of user code needs: snapshots, their copies in object stores, and checks of changed code."""
