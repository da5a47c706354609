<!-- Java Avro, for the stage `registry`. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>seedlog</groupId>
    <artifactId>ecosystem</artifactId>
    <version>0</version>
    <relativePath>../ecosystem/maven/pom.xml</relativePath>
  </parent>
  <artifactId>registry</artifactId>
  <packaging>pom</packaging>

  <dependencies>
    <dependency>
      <groupId>org.apache.avro</groupId>
      <artifactId>avro</artifactId>
      <version>1.12.2</version>
    </dependency>
  </dependencies>
</project>
