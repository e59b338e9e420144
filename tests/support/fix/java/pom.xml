<!-- Only names jars. Maven fetches build extensions by itself, so `mvn validate` needs none of its large plugins. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>tests</groupId>
  <artifactId>fix</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <build>
    <extensions>
      <extension>
        <groupId>org.quickfixj</groupId>
        <artifactId>quickfixj-core</artifactId>
        <version>2.3.1</version>
      </extension>
      <extension>
        <groupId>io.fixprotocol.orchestrations</groupId>
        <artifactId>fix-standard</artifactId>
        <version>1.5.3</version>
      </extension>
    </extensions>
  </build>
</project>
