# The official image has a volume provisioner here. These volumes are folders that `boot` makes on each node.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: standard, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: PersistentVolume
    metadata: {name: folder-1}
    spec: &spec
      storageClassName: standard
      capacity: {storage: 1Ti}
      accessModes: [ReadWriteOnce]
      local: {path: /var/lib/volumes/1}
      nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-2}, spec: {<<: *spec, local: {path: /var/lib/volumes/2}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-3}, spec: {<<: *spec, local: {path: /var/lib/volumes/3}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-4}, spec: {<<: *spec, local: {path: /var/lib/volumes/4}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-5}, spec: {<<: *spec, local: {path: /var/lib/volumes/5}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-6}, spec: {<<: *spec, local: {path: /var/lib/volumes/6}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-7}, spec: {<<: *spec, local: {path: /var/lib/volumes/7}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-8}, spec: {<<: *spec, local: {path: /var/lib/volumes/8}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-9}, spec: {<<: *spec, local: {path: /var/lib/volumes/9}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-10}, spec: {<<: *spec, local: {path: /var/lib/volumes/10}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-11}, spec: {<<: *spec, local: {path: /var/lib/volumes/11}}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: folder-12}, spec: {<<: *spec, local: {path: /var/lib/volumes/12}}}
