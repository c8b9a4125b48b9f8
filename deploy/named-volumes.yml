# Keeps the nodes' data in named volumes, for engines whose shared folders cannot hold a database.
# startupDev.sh adds this file when RDB_VOLUMES=named.

services:
  rdb_replica_0: {volumes: ["rdb_replica_0:/var/lib/rdb"]}
  rdb_replica_1: {volumes: ["rdb_replica_1:/var/lib/rdb"]}
  rdb_replica_2: {volumes: ["rdb_replica_2:/var/lib/rdb"]}
  rdb_replica_3: {volumes: ["rdb_replica_3:/var/lib/rdb"]}
  rdb_replica_4: {volumes: ["rdb_replica_4:/var/lib/rdb"]}
  rdb_replica_5: {volumes: ["rdb_replica_5:/var/lib/rdb"]}
  rdb_replica_6: {volumes: ["rdb_replica_6:/var/lib/rdb"]}
  rdb_replica_7: {volumes: ["rdb_replica_7:/var/lib/rdb"]}
  rdb_replica_8: {volumes: ["rdb_replica_8:/var/lib/rdb"]}

volumes:
  rdb_replica_0:
  rdb_replica_1:
  rdb_replica_2:
  rdb_replica_3:
  rdb_replica_4:
  rdb_replica_5:
  rdb_replica_6:
  rdb_replica_7:
  rdb_replica_8:
